//! The privileges that Pointsman's user lacks, and the statements that grant them.
//!
//! Privileges are granted on the writer and are replicated, so they cannot be granted after the
//! writer has failed.

use std::collections::BTreeSet;

use pointsman_io::mysql::{MysqlFailure, Product};

use super::node::Node;
use crate::database::task::Task;

/// Before this version, MariaDB's SUPER includes the finer-grained privileges.
pub(super) const SUPER_IS_LESS_SINCE: (u32, u32, u32) = (10, 11, 0);

/// A global privilege, and what it is needed for.
type Privilege = (&'static str, &'static str);
const OF_MYSQL: [Privilege; 6] = [
    ("SYSTEM_VARIABLES_ADMIN", "refuse and accept writes"),
    (
        "CONNECTION_ADMIN",
        "end sessions, and write where applications may not",
    ),
    ("REPLICATION_SLAVE_ADMIN", "stop and start replication"),
    ("RELOAD", "reset the replication source"),
    ("REPLICATION CLIENT", "read the replication status"),
    ("PROCESS", "see the applications' sessions"),
];
const OF_MARIADB: [Privilege; 6] = [
    ("READ_ONLY ADMIN", "refuse and accept writes"),
    ("CONNECTION ADMIN", "end sessions"),
    ("REPLICATION SLAVE ADMIN", "stop and start replication"),
    ("RELOAD", "reset the replication source"),
    ("REPLICA MONITOR", "read the replication status"),
    ("PROCESS", "see the applications' sessions"),
];
const ON_RECORD: [&str; 4] = ["CREATE", "SELECT", "INSERT", "UPDATE"];

/// A missing privilege.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Lacking {
    /// What the user cannot do.
    pub what: String,
    /// The statement that grants it.
    pub grant: String,
}

impl Node {
    /// Every privilege that is missing on this server.
    pub(super) async fn lacking(&mut self, task: Task<'_>) -> Result<Vec<Lacking>, MysqlFailure> {
        let (has, user) = self.privileges(task).await?;
        Ok(missing(self.state.product, self.version(), &has, &user))
    }

    /// The statement that grants one of MariaDB's administrative privileges; `None` if the user has
    /// it.
    pub(super) async fn missing_grant(
        &mut self,
        task: Task<'_>,
        privilege: &str,
    ) -> Result<Option<String>, MysqlFailure> {
        let (has, user) = self.privileges(task).await?;
        let includes = |it: &str| {
            [privilege, "ALL PRIVILEGES"].contains(&it)
                || (it == "SUPER" && self.version() < SUPER_IS_LESS_SINCE)
        };
        Ok((!has
            .iter()
            .any(|(schema, it)| schema.is_empty() && includes(it)))
        .then(|| format!("GRANT {privilege} ON *.* TO {user};")))
    }

    /// The user's privileges with their schemas, and its name in SQL.
    async fn privileges(
        &mut self,
        task: Task<'_>,
    ) -> Result<(BTreeSet<(String, String)>, String), MysqlFailure> {
        const PRIVILEGES: &str = "
            SELECT '', privilege_type FROM information_schema.user_privileges
             WHERE grantee = CONCAT('''', REPLACE(CURRENT_USER(), '@', '''@'''), '''')
            UNION SELECT REPLACE(table_schema, '\\\\', ''), privilege_type FROM information_schema.schema_privileges
             WHERE grantee = CONCAT('''', REPLACE(CURRENT_USER(), '@', '''@'''), '''')";
        let rows = self.sql(task, PRIVILEGES).await?;
        let pairs = rows.into_iter().filter_map(|row| {
            let mut cells = row.into_iter();
            Some((cells.next()??, cells.next()??))
        });
        let mut has: BTreeSet<(String, String)> = pairs.collect();

        // The tables above leave out what the user has through its active roles.
        let grants = self.sql(task, "SHOW GRANTS").await?;
        has.extend(
            grants
                .iter()
                .filter_map(|row| granted(row.first()?.as_deref()?))
                .flatten(),
        );
        let user = self
            .value(
                task,
                "SELECT CONCAT('`', REPLACE(CURRENT_USER(), '@', '`@`'), '`')",
            )
            .await?;
        Ok((has, user))
    }
}

/// The privileges in a line of `SHOW GRANTS` that apply to everything or to a whole schema, with
/// that schema.
fn granted(line: &str) -> Option<Vec<(String, String)>> {
    let (privileges, rest) = line.strip_prefix("GRANT ")?.split_once(" ON ")?;
    let schema = rest
        .split_once(".* TO ")?
        .0
        .trim_matches(['`', '"', '*'])
        .replace('\\', "");
    Some(
        privileges
            .split(',')
            .map(|privilege| (schema.clone(), privilege.trim().to_owned()))
            .collect(),
    )
}

/// `has`: the granted privileges, each with its schema, which is empty for a global privilege.
fn missing(
    product: Product,
    version: (u32, u32, u32),
    has: &BTreeSet<(String, String)>,
    user: &str,
) -> Vec<Lacking> {
    let has = |schema: &str, privilege: &str| {
        [privilege, "ALL PRIVILEGES"]
            .iter()
            .any(|privilege| has.contains(&(schema.to_owned(), (*privilege).to_owned())))
    };
    let privileges = if product == Product::Mysql {
        OF_MYSQL
    } else {
        OF_MARIADB
    };
    let by_super = |privilege: &str| {
        let split = privilege.ends_with("ADMIN") || privilege.ends_with("MONITOR");
        product == Product::Mariadb && version < SUPER_IS_LESS_SINCE && split && has("", "SUPER")
    };

    // MariaDB grants this privilege by either name, and lists it by the old name.
    let listed = |privilege: &str| {
        has("", privilege) || (privilege == "REPLICA MONITOR" && has("", "SLAVE MONITOR"))
    };
    let global = privileges
        .into_iter()
        .filter(|(privilege, _)| !listed(privilege) && !by_super(privilege));
    let mut lacking: Vec<Lacking> = global
        .map(|(privilege, what)| Lacking {
            what: what.to_owned(),
            grant: format!("GRANT {privilege} ON *.* TO {user};"),
        })
        .collect();
    if ON_RECORD
        .iter()
        .any(|privilege| !has("", privilege) && !has("pointsman", privilege))
    {
        let privileges = ON_RECORD.join(", ");
        lacking.push(Lacking {
            what: "write the fence record".to_owned(),
            grant: format!("GRANT {privileges} ON pointsman.* TO {user};"),
        });
    }

    if product == Product::Mysql && !has("", "SELECT") && !has("performance_schema", "SELECT") {
        lacking.push(Lacking {
            what: "see whether a server restarts read-only".to_owned(),
            grant: format!("GRANT SELECT ON performance_schema.* TO {user};"),
        });
    }

    lacking
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grants(product: Product, version: (u32, u32, u32), has: &[(&str, &str)]) -> Vec<String> {
        let has = has
            .iter()
            .map(|(schema, privilege)| ((*schema).to_owned(), (*privilege).to_owned()))
            .collect();
        missing(product, version, &has, "`p`@`%`")
            .into_iter()
            .map(|lacking| lacking.grant)
            .collect()
    }

    #[test]
    fn names_what_is_missing_with_the_statement_that_grants_it() {
        let record = ON_RECORD.map(|privilege| ("pointsman", privilege));
        let mut all: Vec<_> = OF_MARIADB.map(|(privilege, _)| ("", privilege)).into();
        all.extend(record);
        let new = (11, 4, 2);
        assert_eq!(grants(Product::Mariadb, new, &all), Vec::<String>::new());
        assert_eq!(
            grants(Product::Mariadb, new, &all[1..]),
            ["GRANT READ_ONLY ADMIN ON *.* TO `p`@`%`;"]
        );
        let by_super = [
            &[("", "SUPER"), ("", "RELOAD"), ("", "PROCESS")],
            &record[..],
        ]
        .concat();
        assert_eq!(
            grants(Product::Mariadb, (10, 6, 12), &by_super),
            Vec::<String>::new()
        );
        assert_eq!(grants(Product::Mariadb, new, &by_super).len(), 4);
        let mut all: Vec<_> = OF_MYSQL.map(|(privilege, _)| ("", privilege)).into();
        all.push(("performance_schema", "SELECT"));
        assert_eq!(
            grants(Product::Mysql, (8, 0, 36), &all),
            ["GRANT CREATE, SELECT, INSERT, UPDATE ON pointsman.* TO `p`@`%`;"]
        );
    }
}
