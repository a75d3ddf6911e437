//! Tests every member of etcd. The daemon uses only one, so it does not otherwise notice that
//! others have failed.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use pointsman_config::EtcdStore;
use pointsman_etcd_protocol::{EtcdCensus, TestedEndpoint};

use super::administration::Responder;
use super::client::head;
use super::{Client, EtcdError};

/// A member that has served a linearizable read.
struct Serving {
    id: u64,
    client: Client,
}

impl Client {
    /// Tests the configured endpoints, and then the other voters that etcd lists.
    pub async fn census(store: &EtcdStore) -> EtcdCensus {
        let urls = store.endpoints.iter();
        let urls = Vec::from_iter(urls.map(|url| url.as_str().trim_end_matches('/')));
        let results = join_all(urls.iter().map(|url| test(store, url))).await;

        let mut members = None;
        for serving in results.iter().flatten() {
            if members.insert(serving.client.members().await).is_ok() {
                break;
            }
        }

        let endpoints = urls
            .iter()
            .zip(results)
            .map(|(url, result)| TestedEndpoint {
                url: (*url).to_owned(),
                served_by: result.map(|it| it.id),
            });
        let mut census = EtcdCensus {
            endpoints: endpoints.collect(),
            members,
            serving_elsewhere: BTreeSet::new(),
        };

        // A login that is configured for TLS must not be sent without it.
        let needs_tls = store.endpoints.iter().any(|url| url.scheme() == "https");
        let others = census
            .silent_voters()
            .filter(|it| !census.is_configured(it))
            .flat_map(|it| &it.client_urls)
            .filter(|url| !needs_tls || url.starts_with("https:"));
        let results = join_all(others.map(|url| test(store, url))).await;
        census.serving_elsewhere = results.iter().flatten().map(|it| it.id).collect();
        census
    }
}

async fn test(store: &EtcdStore, url: &str) -> Result<Serving, EtcdError> {
    match read_at(store, url).await {
        Ok(serving) => Ok(serving),
        // The first attempt may meet an election.
        Err(_) => read_at(store, url).await,
    }
}

async fn read_at(store: &EtcdStore, url: &str) -> Result<Serving, EtcdError> {
    let client = Client::open(store, url).await?;
    let responder: Responder = client.ask("etcdserverpb.KV/Range", head(store)).await?;
    Ok(Serving {
        id: responder.id(),
        client,
    })
}
