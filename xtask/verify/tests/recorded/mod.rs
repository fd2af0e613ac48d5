//! Scripts in which each command is followed by `----` and its output, so that people can review what happens.
//!
//! `UPDATE_EXPECT=1 cargo xtask test -p synod-verify scripts` records the output again: read the difference before you
//! commit it. `synod_verify::script` documents the commands.

use std::collections::BTreeMap;

use synod_verify::script::ScriptError;

/// The scripts of a protocol, by name.
pub(crate) fn scripts(protocol: &str) -> BTreeMap<String, String> {
    let files = std::fs::read_dir(folder(protocol)).unwrap().map(|file| file.unwrap().path());
    let named = files.map(|path| {
        (path.file_stem().unwrap().to_str().unwrap().to_owned(), std::fs::read_to_string(path).unwrap())
    });
    named.collect()
}

/// Every script of the protocol still produces its recorded output.
pub(crate) fn check(protocol: &str, record: fn(&str) -> Result<String, ScriptError>) {
    let scripts = scripts(protocol);
    assert!(!scripts.is_empty());
    let mut changes = Vec::new();
    for (name, recorded) in scripts {
        let now = record(&recorded).unwrap_or_else(|error| panic!("{name}.txt: {error}"));
        assert_eq!(record(&recorded).unwrap(), now, "two runs of {name}.txt differ");
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            std::fs::write(format!("{}/{name}.txt", folder(protocol)), now).unwrap();
        } else if recorded != now {
            let at = recorded.lines().zip(now.lines()).take_while(|(a, b)| a == b).count();
            let [old, new] = [&recorded, &now].map(|text| text.lines().nth(at).unwrap_or("(end)"));
            changes.push(format!("{name}.txt, line {}:\n recorded {old}\n now      {new}", at + 1));
        }
    }
    assert!(changes.is_empty(), "{}\nUPDATE_EXPECT=1 records the new output.", changes.join("\n"));
}

fn folder(protocol: &str) -> String {
    format!("{}/../../{protocol}/tests/scripts", env!("CARGO_MANIFEST_DIR"))
}
