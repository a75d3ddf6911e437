use std::cell::Cell;
use std::collections::BTreeMap;

use pointsman_promotion::Unique;

use super::*;

thread_local! {
    /// How many more changes succeed. After that all fail, as if the process had been killed.
    static CHANGES_LEFT: Cell<usize> = const { Cell::new(usize::MAX) };
    /// After how many more questions a server runs.
    static STARTS_AFTER: Cell<usize> = const { Cell::new(usize::MAX) };
}

fn count_down(counter: &Cell<usize>) -> bool {
    let left = counter.get();
    counter.set(left.saturating_sub(1));
    left == 0
}

pub(super) fn interruption_point() -> io::Result<()> {
    if CHANGES_LEFT.with(count_down) {
        return Err(io::Error::other("killed"));
    }
    Ok(())
}

#[derive(Clone, Copy)]
struct Model;

impl Layout for Model {
    const PRODUCT: &'static str = "a model";
    const MARKER: &'static str = "mysql";
    const HAS_LOG_DIRECTORY: bool = false;
    const MAY_STAY_IN_PLACE: bool = true;

    fn is_in_use(_: &Path) -> bool {
        STARTS_AFTER.with(count_down)
    }

    fn is_local(_: &str) -> bool {
        false
    }
}

type Files = BTreeMap<String, String>;

const COMMON: [&str; 4] = ["aria_log_control", "ibdata1", "mysql/user", "shop/orders"];
const KEY: &str = ".ssh/id_ed25519";

fn files_of(text: &str, own: &[&str]) -> Files {
    let names = COMMON.iter().chain(own);
    Files::from_iter(names.map(|name| ((*name).to_owned(), text.to_owned())))
}

fn old_files() -> Files {
    files_of("old", &["binlog.index", "dropped/table"])
}

fn new_files() -> Files {
    files_of("new", &["created/table", "undo001"])
}

fn read_tree(root: &Path) -> Files {
    let mut files = Files::new();
    for entry in fs::read_dir(root).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            let below = read_tree(&entry.path()).into_iter();
            files.extend(below.map(|(path, text)| (format!("{name}/{path}"), text)));
        } else {
            files.insert(name, fs::read_to_string(entry.path()).unwrap());
        }
    }
    files
}

fn write_tree(root: &Path, files: &Files) {
    for (name, text) in files {
        fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
        fs::write(root.join(name), text).unwrap();
    }
}

struct Host {
    data: PathBuf,
    work: PathBuf,
}

impl Host {
    fn new() -> Self {
        let root = std::env::temp_dir().join(format!("pointsman-{:x}", fastrand::u64(..)));
        let host = Self {
            data: root.join("mysql"),
            work: root.join("work"),
        };
        write_tree(&host.data, &old_files());
        write_tree(&host.data, &[(KEY.to_owned(), "key".to_owned())].into());
        write_tree(&host.work.join("scratch-1"), &new_files());
        host
    }

    fn directory(&self) -> Directory<'_, Model> {
        Directory::at(&self.data, &self.work)
    }

    fn note() -> CopyNote {
        CopyNote {
            inventory: vec![Unique::NonTransactionalTables(vec!["a.b".to_owned()])],
            ..CopyNote::default()
        }
    }

    fn replace(&self, changes: usize) -> io::Result<()> {
        CHANGES_LEFT.set(changes);
        let new = self.work.join("scratch-1");
        replace(self.directory(), &new, "ibdata1", "rejoin-1", &Self::note())
    }

    /// Like the next attempt, which also removes all scratch directories.
    fn settle(&self, changes: usize) -> io::Result<()> {
        for entry in fs::read_dir(&self.work).unwrap().map(Result::unwrap) {
            if entry.file_name().to_string_lossy().starts_with("scratch-") {
                fs::remove_dir_all(entry.path()).unwrap();
            }
        }

        CHANGES_LEFT.set(changes);
        settle(self.directory())
    }

    fn database(&self) -> Files {
        let mut files = read_tree(&self.data);
        assert_eq!(files.remove(KEY).as_deref(), Some("key"));
        files.retain(|_, text| text != "stray");
        files
    }

    /// A server either finds complete data, or leaves some files behind and refuses to start.
    fn start_server(&self) {
        if !self.data.join("ibdata1").is_dir() {
            let found = self.database();
            assert!(found == old_files() || found == new_files(), "{found:?}");
            return;
        }

        for name in ["binlog.index", "undo001"] {
            if !self.data.join(name).exists() {
                fs::write(self.data.join(name), "stray").unwrap();
            }
        }
    }

    /// Returns whether the server has the new data.
    fn assert_nothing_is_lost(&self) -> bool {
        assert!(!is_unfinished(&self.work));

        let kept = self.directory().kept();
        let [copy] = &kept[..] else {
            assert_eq!((self.database(), kept.len()), (old_files(), 0));
            return false;
        };

        let mut saved = read_tree(&copy.path);
        saved.retain(|_, text| text != "stray");
        assert_eq!((saved, &copy.note), (old_files(), &Some(Self::note())));
        assert_eq!(self.database(), new_files());
        true
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.data.parent().unwrap());
    }
}

#[test]
fn a_kill_at_any_step_of_the_exchange_and_of_its_completion_loses_nothing() {
    let mut results = BTreeSet::new();
    for first in 0.. {
        let mut is_complete = false;
        for second in 0.. {
            let host = Host::new();
            is_complete = host.replace(first).is_ok();
            host.start_server();

            let is_settled = host.settle(second).is_ok();
            if !is_settled {
                host.start_server();
                host.settle(usize::MAX).unwrap();
            }

            let has_new_data = host.assert_nothing_is_lost();
            assert!(has_new_data || !is_complete);
            results.insert((is_complete, has_new_data));
            if is_settled {
                break;
            }
        }
        if is_complete {
            break;
        }
    }

    assert_eq!(results.len(), 3, "some are undone, and some are completed");
}

#[test]
fn a_server_that_starts_before_it_is_blocked_keeps_its_data() {
    for questions in [0, 1] {
        let host = Host::new();
        STARTS_AFTER.set(questions);
        let refusal = host.replace(usize::MAX).unwrap_err();

        assert!(refusal.to_string().contains("was started"), "{refusal}");
        assert!(!host.assert_nothing_is_lost());
    }
}
