//! A blocking session with PostgreSQL, MariaDB or Valkey.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use pointsman_config::HostPort;
use pointsman_io::mysql::{self, Login};
use pointsman_io::{Contact, Net};
use tokio::runtime::{Builder, Runtime};
use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::common::redis_servers::Client;
use crate::layout::Product;

/// Time limit of a login or a statement.
const TIMEOUT: Duration = Duration::from_secs(5);

pub type Rows = Vec<Vec<String>>;

pub struct Session {
    connection: Connection,
    runtime: Runtime,
}

enum Connection {
    Postgres(tokio_postgres::Client),
    Mariadb(Box<mysql::Session>),
    Valkey(Client),
}

impl Session {
    pub fn open(product: Product, address: &str, user: &str) -> Result<Self, String> {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let connection = limited(&runtime, async {
            if product == Product::Valkey {
                let address = SocketAddr::new(address.parse().unwrap(), 6379);
                let stream = TcpStream::connect_timeout(&address, TIMEOUT)
                    .map_err(|error| error.to_string())?;
                stream.set_read_timeout(Some(TIMEOUT)).unwrap();
                let mut client = Client::over(stream);
                client
                    .ask(&format!("AUTH {}", crate::valkey::PASSWORD))
                    .map_err(|error| error.to_string())?;
                return Ok(Connection::Valkey(client));
            }

            if product == Product::Mariadb {
                let address = HostPort {
                    host: address.to_owned(),
                    port: 3306,
                };
                let login = Login {
                    address: &address,
                    user,
                    password: None,
                    tls: None,
                };
                let session =
                    mysql::Session::open(&mut Contact::new(TIMEOUT), &Net::new(), &login).await;
                return Ok(Connection::Mariadb(Box::new(
                    session.map_err(|error| error.to_string())?,
                )));
            }

            let login = format!("host={address} user={user} dbname=postgres");
            let (client, connection) = tokio_postgres::connect(&login, NoTls)
                .await
                .map_err(describe)?;
            tokio::spawn(connection);
            Ok(Connection::Postgres(client))
        })?;
        Ok(Self {
            connection,
            runtime,
        })
    }

    /// Runs one statement. `NULL` is returned as an empty string, and each line of Valkey's reply
    /// as a row.
    pub fn query(&mut self, sql: &str) -> Result<Rows, String> {
        limited(&self.runtime, async {
            match &mut self.connection {
                Connection::Mariadb(session) => {
                    let rows = session.query(&Contact::new(TIMEOUT), sql).await;
                    let cells =
                        |row: mysql::Row| row.into_iter().map(Option::unwrap_or_default).collect();
                    Ok(rows
                        .map_err(|error| error.to_string())?
                        .into_iter()
                        .map(cells)
                        .collect())
                }
                Connection::Valkey(client) => {
                    let reply = client.ask(sql).map_err(|error| error.to_string())?;
                    Ok(reply.lines().map(|line| vec![line.to_owned()]).collect())
                }
                Connection::Postgres(client) => {
                    let messages = client.simple_query(sql).await.map_err(describe)?;
                    let rows = messages.iter().filter_map(|message| {
                        let SimpleQueryMessage::Row(row) = message else {
                            return None;
                        };
                        Some(
                            (0..row.len())
                                .map(|n| row.get(n).unwrap_or_default().to_owned())
                                .collect(),
                        )
                    });
                    Ok(rows.collect())
                }
            }
        })
    }
}

fn limited<T>(
    runtime: &Runtime,
    work: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    runtime.block_on(async {
        tokio::time::timeout(TIMEOUT, work)
            .await
            .map_err(|_| "timeout".to_owned())?
    })
}

fn describe(error: tokio_postgres::Error) -> String {
    error
        .as_db_error()
        .map_or_else(|| error.to_string(), ToString::to_string)
}
