//! Asks for what the options leave open.

use std::fmt::Display;
use std::io::{BufRead, Write};
use std::str::FromStr;

use clap::ValueEnum;

use crate::cli::args::{InitArguments, Template};
use crate::cli::exit::{Done, Exit};
use crate::cli::text::harmless;

/// The required arguments that were not given.
pub(super) fn missing(given: &InitArguments) -> Vec<&'static str> {
    let has_database = given.template == Some(Template::Database);
    let required = [
        (given.template.is_none(), "website, database or kubernetes"),
        (given.name.is_none(), "--name NAME"),
        (given.regions.len() < 2, "--region NAME=ADDRESS, for each of two regions"),
        (given.name_servers.is_empty(), "--name-server SITE=IP"),
        (has_database && given.databases.is_empty(), "--database REGION=HOST:PORT, for each server"),
        (has_database && given.offline && given.system.is_none(), "--system SYSTEM"),
    ];
    required.into_iter().filter_map(|(is_missing, argument)| is_missing.then_some(argument)).collect()
}

pub(super) struct Interview<R, W> {
    input: R,
    output: W,
}

impl<R: BufRead, W: Write> Interview<R, W> {
    pub(super) fn new(input: R, output: W) -> Self {
        Self { input, output }
    }

    pub(super) fn complete(mut self, given: &mut InitArguments) -> Done {
        if given.template.is_none() {
            let parse = |text: &str| {
                <Template as ValueEnum>::from_str(text, true).map_err(|_| "write one of the three words")
            };
            given.template = Some(self.ask("What fails over (website, database or kubernetes)", parse)?);
        }
        if given.name.is_none() {
            given.name = Some(
                self.ask("DNS name, in a new zone for Pointsman (like www.gtm.example.com)", str::parse)?,
            );
        }
        let regions = [
            "Preferred region and its address (like eu-west=192.0.2.10)",
            "Other region (like us-east=198.51.100.10)",
        ];
        for question in regions.iter().skip(given.regions.len()) {
            given.regions.push(self.ask(question, str::parse)?);
        }
        if let (None, Some(name)) = (&given.check, &given.name) {
            given.check = self.ask(&format!("Health check (Enter for https://{name}/)"), optional)?;
        }
        self.sites(given)?;
        match given.template {
            Some(Template::Database) => self.database(given)?,
            Some(Template::Kubernetes) if given.namespace.is_none() => {
                given.namespace =
                    self.ask("Namespace that may declare names (Enter for default)", optional)?;
            }
            _ => {}
        }
        let _ = writeln!(self.output);
        Ok(())
    }

    fn sites(&mut self, given: &mut InitArguments) -> Done {
        if given.name_servers.is_empty() {
            let question = "Sites that serve DNS: one (like lon1=203.0.113.53), or up to three with their regions\n\
                (like fra1=192.0.2.53@eu-west nyc1=198.51.100.53@us-east)";
            given.name_servers = self.ask(question, several)?;
        }
        if given.name_servers.len() == 2 && given.witness.is_none() {
            given.witness = Some(self.ask("Third site, which only votes (like lon1)", str::parse)?);
        }
        if given.name_servers.len() > 1 && given.etcd.is_empty() {
            given.etcd =
                self.ask("URLs of all etcd members (like https://etcd1.example.com:2379)", several)?;
        }
        Ok(())
    }

    fn database(&mut self, given: &mut InitArguments) -> Done {
        if given.databases.is_empty() {
            for region in given.regions.iter().map(|region| region.name()) {
                let question = format!("Database server in {region} (like db1.example.com:5432)");
                given.databases.push(self.ask(&question, |text| format!("{region}={text}").parse())?);
            }
        }
        if given.offline && given.system.is_none() {
            given.system = Some(self.ask("System (postgres, mysql, mariadb or redis)", str::parse)?);
        }
        if !given.offline && given.login.is_none() && given.password_file.is_none() {
            given.login = self
                .ask("Existing database user, to find the writer (Enter for the administrator)", optional)?;
            given.password_file = self.ask("File with that user's password (Enter for none)", optional)?;
        }
        Ok(())
    }

    /// Repeats the question until the answer is valid.
    fn ask<T, E: Display>(
        &mut self,
        question: &str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<T, Exit> {
        loop {
            let _ = write!(self.output, "{question}: ").and_then(|()| self.output.flush());
            let mut line = String::new();
            if !self.input.read_line(&mut line).is_ok_and(|length| length > 0) {
                return Err(Exit::No("the input has ended, so nothing was written".to_owned()));
            }
            match parse(line.trim()) {
                Ok(value) => return Ok(value),
                Err(why) => drop(writeln!(self.output, "  {}", harmless(&why.to_string(), false))),
            }
        }
    }
}

fn optional<T: FromStr>(text: &str) -> Result<Option<T>, T::Err> {
    (!text.is_empty()).then(|| text.parse()).transpose()
}

fn several<T: FromStr<Err = String>>(text: &str) -> Result<Vec<T>, String> {
    let words = text.split([' ', ',']).filter(|word| !word.is_empty());
    let values = words.map(str::parse).collect::<Result<Vec<T>, _>>()?;
    if values.is_empty() { Err("give at least one".to_owned()) } else { Ok(values) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_answer_is_asked_for_again_and_an_option_is_not() {
        let mut given = InitArguments { name: "www.gtm.example.com".parse().ok(), ..Default::default() };
        let typed = "database\neu\neu=192.0.2.1\nus=192.0.2.2\n\na=192.0.2.3@eu, b=192.0.2.4@us\nc\nhttp://e:1\nx:1\ny:1\nme\n\n";
        let mut shown = Vec::new();
        Interview::new(typed.as_bytes(), &mut shown).complete(&mut given).unwrap();
        assert_eq!(String::from_utf8(shown).unwrap().matches("Preferred region").count(), 2);
        assert_eq!(given.login.as_deref(), Some("me"));
        super::super::answers(&given).unwrap().1.validate(&given.databases).unwrap();
    }

    #[test]
    fn the_end_of_the_input_ends_the_interview() {
        assert!(
            Interview::new(&b"website\n"[..], Vec::new()).complete(&mut InitArguments::default()).is_err()
        );
    }
}
