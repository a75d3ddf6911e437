//! Flags unusual answers, for clients that ask for more than addresses.

use pointsman_base::{Named, RegionId};

use super::{Choice, Eligibility};

/// What is unusual about a service's present answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Note {
    /// Nothing is unusual.
    #[default]
    Plain,
    /// An answered region cannot be measured at present, so its last known health holds.
    Held,
    /// An answered region is forced by an operator.
    Forced,
    /// No answered region is fit to serve, or no region is answered at all.
    Unfit,
}

impl Note {
    /// The most serious note that applies to a choice, whichever of its regions a client gets.
    pub fn on(choice: &Choice, eligibility: &Named<RegionId, Eligibility>) -> Self {
        let mut any_fit = false;
        let mut any_forced = false;
        let mut any_unmeasured = false;
        choice.each_region(&mut |region| {
            let eligibility = &eligibility[region];
            any_fit |= eligibility.fit();
            any_forced |= eligibility.forced;
            any_unmeasured |= eligibility.unmeasured && eligibility.known.is_some();
        });

        if !any_fit {
            Self::Unfit
        } else if any_forced {
            Self::Forced
        } else if any_unmeasured {
            Self::Held
        } else {
            Self::Plain
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::Health;

    use super::*;
    use crate::Pick;

    #[test]
    fn the_most_serious_note_wins() {
        let plain = Eligibility::HEALTHY;
        let mut eligibility = Named::default();
        let [fine, lost, forced, unmeasured, unseen] = [
            plain,
            Eligibility {
                known: Some(Health::NoQuorum),
                ..plain
            },
            Eligibility {
                known: Some(Health::NoQuorum),
                forced: true,
                ..plain
            },
            Eligibility {
                unmeasured: true,
                ..plain
            },
            Eligibility {
                known: None,
                unmeasured: true,
                ..plain
            },
        ]
        .map(|facts| {
            eligibility
                .push(&format!("region{}", eligibility.len()), facts)
                .unwrap()
        });
        for (answered, expected) in [
            (&[fine][..], Note::Plain),
            (&[fine, lost], Note::Plain),
            (&[unseen], Note::Plain),
            (&[fine, unmeasured], Note::Held),
            (&[unmeasured, forced], Note::Forced),
            (&[forced], Note::Forced),
            (&[lost], Note::Unfit),
            (&[], Note::Unfit),
        ] {
            let pick = if answered.is_empty() {
                Pick::Nodata
            } else {
                Pick::All(answered.to_vec())
            };
            assert_eq!(
                Note::on(&Choice::of(pick, 1), &eligibility),
                expected,
                "{answered:?}"
            );
        }
    }
}
