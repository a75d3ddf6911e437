//! One request to the API fails, and the others succeed.

use std::path::PathBuf;

use pointsman_base::SecretRef;
use pointsman_io::Clock;
use pointsman_workflow::Outcome;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

#[derive(Clone, Copy, Debug)]
enum Reply {
    Status(u16),
    Close,
    Hang,
}

const OK: Reply = Reply::Status(200);

/// An API server that gives these replies in turn, and then status 200.
struct Api {
    object: KubernetesObject,
    kubeconfig: PathBuf,
}

impl Api {
    async fn start(replies: &[Reply]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, replies.to_vec()));

        let kubeconfig =
            std::env::temp_dir().join(format!("pointsman-kubeconfig-{}", address.port()));
        let text = json!({
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
            "clusters": [{"name": "k", "cluster": {"server": format!("http://{address}")}}],
            "users": [{"name": "u", "user": {"token": "t"}}],
        });
        std::fs::write(&kubeconfig, text.to_string()).unwrap();
        let object = KubernetesObject {
            kubeconfig: Some(SecretRef::File(kubeconfig.clone())),
            context: None,
            namespace: "shop".to_owned(),
            name: "eu".to_owned(),
        };
        Self { object, kubeconfig }
    }

    async fn observe(&self) -> Result<Declaration, String> {
        observe(
            &Net::new(),
            &self.object,
            Clock.deadline(Duration::from_secs(30)),
        )
        .await
    }

    async fn request(&self) -> CallResult<()> {
        let seen = object::declaration(&cluster()).unwrap();
        let change = ProviderChange::Rejoin("us".to_owned());
        request(
            &Net::new(),
            &self.object,
            &seen,
            &change,
            Clock.deadline(Duration::from_secs(30)),
        )
        .await
    }
}

impl Drop for Api {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.kubeconfig);
    }
}

fn cluster() -> Value {
    json!({"metadata": {"name": "eu", "resourceVersion": "1"}, "spec": {"replica": {"primary": "eu"}}})
}

async fn serve(listener: TcpListener, replies: Vec<Reply>) {
    for reply in replies.into_iter().chain(std::iter::repeat(OK)) {
        let (mut stream, _) = listener.accept().await.unwrap();
        tokio::spawn(async move {
            let _ = stream.read(&mut [0; 4096]).await;
            match reply {
                Reply::Status(status) => {
                    let body = cluster().to_string();
                    let head = format!(
                        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}",
                        body.len()
                    );
                    let _ = stream
                        .write_all(format!("{head}\r\n\r\n{body}").as_bytes())
                        .await;
                }
                Reply::Close => return,
                Reply::Hang => {}
            }

            let _ = stream.read_to_end(&mut Vec::new()).await;
        });
    }
}

#[tokio::test]
async fn an_observation_survives_the_failure_of_either_request() {
    for fault in [Reply::Status(503), Reply::Close, Reply::Hang] {
        for replies in [[fault, OK], [OK, fault]] {
            let declared = Api::start(&replies).await.observe().await;
            assert_eq!(declared.map(|it| it.unchangeable), Ok(None), "{replies:?}");
        }
    }
}

#[tokio::test]
async fn an_observation_reports_a_rejection_and_a_lasting_failure() {
    assert!(
        Api::start(&[Reply::Status(503); 2])
            .await
            .observe()
            .await
            .is_err()
    );
    assert!(
        Api::start(&[OK, Reply::Status(403)])
            .await
            .observe()
            .await
            .unwrap()
            .unchangeable
            .is_some()
    );
}

#[tokio::test]
async fn a_change_survives_the_failure_of_either_request() {
    for fault in [Reply::Status(503), Reply::Close] {
        for replies in [[fault, OK], [OK, fault]] {
            assert_eq!(
                Api::start(&replies).await.request().await,
                Ok(()),
                "{replies:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_change_stays_unknown_if_its_reply_is_lost_and_its_repetition_is_rejected() {
    for status in [403, 409] {
        let outcome = Api::start(&[OK, Reply::Close, Reply::Status(status)])
            .await
            .request()
            .await;
        assert!(
            matches!(outcome, Err(Outcome::Unknown { .. })),
            "{status}: {outcome:?}"
        );
    }
}
