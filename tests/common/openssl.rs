//! Certificates as operators make them, with `openssl` and its defaults.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::find;

/// A server's certificate, and the CA file that clients get for it.
pub struct Made {
    /// How the certificate was made, for messages.
    pub how: &'static str,
    pub ca: PathBuf,
    pub server: (PathBuf, PathBuf),
}

/// Makes certificates for `localhost` in several ways, some of which no client accepts.
pub fn make(directory: &Path) -> Vec<Made> {
    let openssl = find("openssl", "openssl", &[]);
    let faketime = find("faketime", "faketime", &[]);
    let at = |name: &str| directory.join(name);
    let run_with = |command: &mut Command, line: &str| {
        let output = command
            .current_dir(directory)
            .args(line.split(' '))
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{line}: {text}");
        text
    };

    let run = |line: &str| run_with(&mut Command::new(&openssl), line);

    // From OpenSSL 3.2, every certificate gets extensions, unless version 1 is requested.
    let version_1 = if run("req -help").contains("-x509v1") {
        "-x509v1"
    } else {
        "-x509"
    };
    let key = "-newkey rsa:2048 -nodes -keyout";
    std::fs::write(at("bare.cnf"), "[req]\ndistinguished_name = name\n[name]\n").unwrap();
    std::fs::write(at("ca.cnf"), "basicConstraints = critical, CA:TRUE\n").unwrap();
    run(&format!(
        "req -x509 {key} self.key -out self.pem -subj /CN=localhost"
    ));
    run(&format!(
        "req {version_1} {key} bare.key -out bare.pem -subj /CN=localhost -config bare.cnf"
    ));
    run(&format!(
        "req -x509 {key} other.key -out other.pem -subj /CN=other.example"
    ));
    run(&format!(
        "req -x509 {key} named.key -out named.pem -subj /CN=localhost -addext \
         subjectAltName=DNS:other.example"
    ));
    for ca in ["root", "stranger"] {
        run(&format!(
            "req -x509 {key} {ca}.key -out {ca}.pem -subj /CN=root"
        ));
    }

    run(&format!(
        "req -new {key} signed.key -out signed.csr -subj /CN=localhost"
    ));
    let sign = "-in signed.csr -CA root.pem -CAkey root.key";
    run(&format!(
        "req {version_1} {sign} -config bare.cnf -out signed.pem"
    ));
    assert!(run("x509 -in signed.pem -noout -text").contains("Version: 1 "));
    run(&format!(
        "x509 -req {sign} -CAcreateserial -extfile ca.cnf -out sub.pem"
    ));
    for (ca, domain) in [("inside", "localhost"), ("outside", "corp.example")] {
        run(&format!(
            "req -x509 -key root.key -out {ca}.pem -subj /CN=root -addext \
             nameConstraints=permitted;DNS:{domain}"
        ));
    }

    let named = "subjectAltName = DNS:localhost\n";

    // Each is valid for 30 days. OpenSSL 3.5 refuses a negative number of days, so the expired one
    // is made in the past.
    for (name, clock, extension) in [
        ("usual", "+0d", ""),
        ("expired", "-31d", ""),
        ("client", "+0d", "extendedKeyUsage = clientAuth"),
        ("named-ca", "+0d", "basicConstraints = CA:TRUE"),
    ] {
        std::fs::write(at("leaf.cnf"), format!("{named}{extension}\n")).unwrap();
        let line = format!("x509 -req {sign} -days 30 -extfile leaf.cnf -out {name}.pem");
        run_with(
            Command::new(&faketime).args(["-f", clock]).arg(&openssl),
            &line,
        );
    }

    let made = |how, ca: &str, certificate: &str, key: &str| Made {
        how,
        ca: at(&format!("{ca}.pem")),
        server: (at(&format!("{certificate}.pem")), at(&format!("{key}.key"))),
    };
    vec![
        made("signed by itself", "self", "self", "self"),
        made(
            "signed by itself, without extensions",
            "bare",
            "bare",
            "bare",
        ),
        made(
            "signed by itself, for another name",
            "other",
            "other",
            "other",
        ),
        made(
            "signed by itself, for another alternative name",
            "named",
            "named",
            "named",
        ),
        made(
            "signed by itself, and another one is trusted",
            "other",
            "self",
            "self",
        ),
        made("signed, without extensions", "root", "signed", "signed"),
        made("signed, itself a CA", "root", "sub", "signed"),
        made(
            "signed by a CA of the same name",
            "stranger",
            "signed",
            "signed",
        ),
        made(
            "signed, with an alternative name",
            "root",
            "usual",
            "signed",
        ),
        made("expired", "root", "expired", "signed"),
        made("for clients only", "root", "client", "signed"),
        made(
            "within the CA's name constraints",
            "inside",
            "usual",
            "signed",
        ),
        made(
            "outside the CA's name constraints",
            "outside",
            "usual",
            "signed",
        ),
        made(
            "outside the CA's name constraints, itself a CA",
            "outside",
            "named-ca",
            "signed",
        ),
    ]
}
