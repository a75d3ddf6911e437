//! `backup` and `restore`.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read as _, Write as _};

use std::path::Path;

use pointsman_base::legible_in_full;
use pointsman_decide::{OrderKind, Revocations, command};
use pointsman_io::{Clock, replace_file};
use pointsman_store::Reader;
use pointsman_store_protocol::StateKey;
use pointsman_sys::backup::Restoration;

use super::args::Common;
use super::client;
use super::exit::{Done, Exit};
use super::text::print_message;

pub(super) fn backup(common: &Common, file: &Path) -> Done {
    ensure_local(common)?;
    let shown = file.display();
    let unwritten = |why: io::Error| Exit::Missing(format!("cannot write {shown}: {why}"));
    if file == Path::new("-") {
        let mut out = io::stdout();
        if out.is_terminal() {
            return Err(Exit::No(
                "a backup is not text: redirect the output, or name a file".to_owned(),
            ));
        }

        return out
            .write_all(&client::backup(common)?)
            .and_then(|()| out.flush())
            .map_err(unwritten);
    }

    if fs::symlink_metadata(file)
        .is_ok_and(|found| !found.is_file() || (found.len() > 0 && !is_gzip(file)))
    {
        return Err(Exit::No(format!(
            "{shown} exists and is not a backup: name another file, or `-` for standard output"
        )));
    }

    let archive = client::backup(common)?;
    replace(file, &archive).map_err(unwritten)?;
    let message = format!(
        "wrote {shown} ({} bytes); keep it private, because it includes any DNSSEC keys",
        archive.len()
    );
    print_message(common.output, &message);
    Ok(())
}

fn is_gzip(path: &Path) -> bool {
    let mut magic = [0; 2];
    File::open(path)
        .and_then(|mut file| file.read_exact(&mut magic))
        .is_ok()
        && magic == [0x1f, 0x8b]
}

/// An earlier backup stays until the new one is complete.
fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut draft = path.as_os_str().to_owned();
    draft.push(format!(".{}.new", std::process::id()));
    replace_file(path, draft.as_ref(), 0o600, |file| file.write_all(content))
}

pub(super) fn restore(common: &Common, file: &Path) -> Done {
    ensure_local(common)?;
    let (config, _) = pointsman_sys::load_config(&common.config)?;
    let refused = |why: String| Exit::No(format!("nothing was restored: {why}"));
    let current = Reader::open(config.state_directory())
        .and_then(|store| store.state())
        .unwrap_or_default();
    let source = if file == Path::new("-") {
        Path::new("/dev/stdin")
    } else {
        file
    };
    let restoration = Restoration::prepare(&config, source).map_err(refused)?;
    let verified =
        Reader::open(restoration.directory()).and_then(|store| store.verify().and(store.state()));
    let restored = verified
        .map_err(|why| refused(format!("the store in {} is damaged: {why}", file.display())))?;
    let interrupted = |why| {
        Exit::Missing(format!(
            "{why}; fix that, and restore again before you start the daemon"
        ))
    };
    let mut lines = vec![format!(
        "restored {} from {}",
        config.state_directory().display(),
        file.display()
    )];
    lines.extend(restoration.apply(Clock.now().wall).map_err(interrupted)?);
    lines.extend(lost_revocations(&current, &restored));
    lines.push(
        "start the daemon, and check `pointsman status`. If the reload guard refuses the present \
         files, the daemon serves the configuration of the backup"
            .to_owned(),
    );
    print_message(common.output, &lines.join("\n"));
    Ok(())
}

/// A warning for each revocation in the current state that the restored one lacks.
fn lost_revocations(current: &[(String, String)], restored: &[(String, String)]) -> Vec<String> {
    let [current, restored] = [current, restored].map(|state| {
        Revocations::of(
            state
                .iter()
                .filter_map(|(key, text)| match StateKey::parse(key) {
                    StateKey::Access(id) => Some((id, serde_json::from_str(text).ok()?)),
                    _ => None,
                }),
        )
    });
    let lost = current
        .in_force()
        .filter(|(id, _)| !restored.has(id))
        .map(|(_, it)| {
            let again = command(&OrderKind::Revoke(it.target.clone()), &it.reason, it.at);
            format!(
                "warning: {} was revoked after the backup; once the daemon runs, repeat:\n  {}",
                it.target,
                legible_in_full(&again)
            )
        });
    lost.collect()
}

fn ensure_local(common: &Common) -> Done {
    let why = "a backup contains private keys, so the API does not carry it: run this at the site, \
         without `--server`";
    if common.remote.is_used() {
        Err(Exit::No(why.to_owned()))
    } else {
        Ok(())
    }
}
