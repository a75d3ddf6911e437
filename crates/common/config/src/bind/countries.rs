//! The codes of countries (ISO 3166-1 alpha-2), two letters each.

/// All assigned codes, and `XK`, which everybody uses for Kosovo, geo databases too.
const ASSIGNED: &str = "AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ \
     BL BM BN BO BQ BR BS BT BV BW BY BZ CA CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ \
     DE DJ DK DM DO DZ EC EE EG EH ER ES ET FI FJ FK FM FO FR GA GB GD GE GF GG GH GI GL GM GN GP \
     GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE IL IM IN IO IQ IR IS IT JE JM JO JP KE KG KH KI \
     KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM MN MO MP \
     MQ MR MS MT MU MV MW MX MY MZ NA NC NE NF NG NI NL NO NP NR NU NZ OM PA PE PF PG PH PK PL PM \
     PN PR PS PT PW PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM SN SO SR SS ST SV SX \
     SY SZ TC TD TF TG TH TJ TK TL TM TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE VG VI VN VU \
     WF WS XK YE YT ZA ZM ZW";

/// Common wrong codes and their corrections. The wrong codes are reserved for the same country,
/// withdrawn, or were never assigned.
const CORRECTIONS: [(&str, &str); 9] = [
    ("EL", "GR"),
    ("EN", "GB"),
    ("JA", "JP"),
    ("KO", "KR"),
    ("RB", "BW"),
    ("SU", "RU"),
    ("TP", "TL"),
    ("UK", "GB"),
    ("ZR", "CD"),
];

/// Whether a code is assigned. If not, the error is the code that was probably meant, if there is
/// one.
pub(super) fn validate(code: [u8; 2]) -> Result<(), Option<&'static str>> {
    if ASSIGNED
        .split_ascii_whitespace()
        .any(|given| given.as_bytes() == code)
    {
        return Ok(());
    }
    Err(CORRECTIONS
        .iter()
        .find(|(written, _)| written.as_bytes() == code)
        .map(|(_, meant)| *meant))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_the_codes_of_all_countries() {
        let given: Vec<&str> = ASSIGNED.split_ascii_whitespace().collect();

        // 249 codes are assigned, and there is Kosovo's.
        assert_eq!(given.len(), 250);
        assert!(given.is_sorted_by(|a, b| a < b));
        assert!(
            given
                .iter()
                .all(|code| code.len() == 2
                    && validate(code.as_bytes().try_into().unwrap()) == Ok(()))
        );
        assert_eq!(validate(*b"UK"), Err(Some("GB")));
        assert_eq!(validate(*b"QQ"), Err(None));
        for (written, meant) in CORRECTIONS {
            assert!(
                !given.contains(&written) && given.contains(&meant),
                "{written} {meant}"
            );
        }
    }
}
