//! Each layer of `synod` imports only the layers below it.

use super::Findings;
use super::rust::{RustFile, Token};
use super::tree::Tree;

const SOURCES: &str = "synod/src/";

/// From the bottom up.
const LAYERS: &[&str] = &[
    "address",
    "membership",
    "base",
    "locks",
    "net",
    "storage",
    "replica",
    "services",
    "standalone",
    "cluster",
    "api",
    "testing",
];

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for file in &tree.rust {
        let Some(path) = file.path.strip_prefix(SOURCES).filter(|path| *path != "lib.rs") else { continue };
        let module: Vec<&str> = path.trim_end_matches(".rs").split('/').collect();
        let Some((rank, layer)) = LAYERS.iter().enumerate().find(|(_, layer)| module.first() == Some(layer))
        else {
            let instead = "move it into the folder of a layer in ARCHITECTURE.md";
            findings.add((&file.path, 1), "this file belongs to no layer", instead);
            continue;
        };
        for line in ["crate as", "super as", "crate::{self"].iter().flat_map(|alias| file.find(alias)) {
            findings.add((&file.path, line), "an alias hides the layers of its paths", "name each module");
        }
        for Token { text, line } in names_in_root(file, module.len()).filter(|it| !file.is_test(it.line)) {
            match LAYERS.iter().position(|layer| layer == text) {
                Some(used) if used <= rank => {}
                Some(_) => {
                    let message = format!("the layer {layer} uses {text}, which is above it");
                    let instead = "move what both need down, or pass it in as an argument";
                    findings.add((&file.path, *line), message, instead);
                }
                None => {
                    let message = format!("{text} comes from the crate's root, which hides its layer");
                    findings.add((&file.path, *line), message, "name the module that defines it");
                }
            }
        }
    }
}

/// What follows the crate's root in each path of a file that is `depth` modules below it. That covers imports, re-exports and paths
/// in expressions and macros.
fn names_in_root(file: &RustFile, depth: usize) -> impl Iterator<Item = &Token> {
    let starts = (0..file.tokens.len()).filter_map(|start| file.tokens.get(start..));
    starts.filter_map(move |tokens| {
        let after_root =
            after("crate", tokens).or_else(|| (0..depth).try_fold(tokens, |it, _| after("super", it)));
        // The tokens also contain each import of a group with its complete path.
        after_root?.first().filter(|name| name.text != "{")
    })
}

/// The tokens after `segment::`, if they begin with that.
fn after<'t>(segment: &str, tokens: &'t [Token]) -> Option<&'t [Token]> {
    let (start, rest) = tokens.split_at_checked(3)?;
    start.iter().map(|token| token.text.as_str()).eq([segment, ":", ":"]).then_some(rest)
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    fn check(text: &str) -> Vec<String> {
        findings(super::check, &[("synod/src/net/rpc.rs", text)])
    }

    #[test]
    fn every_way_to_name_a_higher_layer_is_found() {
        for text in [
            "use crate::cluster::Lobby;",
            "pub(crate) use crate::cluster::Lobby;",
            "use crate::cluster::*;",
            "use crate::{base::Retry, cluster::Lobby};",
            "use crate::{base::Retry, cluster::*};",
            "use super::super::cluster::Lobby;",
            "fn f() { crate::cluster::start() }",
            "fn f() { assert!(crate::cluster::is_up()) }",
        ] {
            let mut found = check(text);
            found.dedup();
            assert_eq!(
                found,
                ["synod/src/net/rpc.rs:1: the layer net uses cluster, which is above it"],
                "{text}"
            );
        }
    }

    #[test]
    fn the_root_and_new_modules_are_no_way_around() {
        let expected = "synod/src/net/rpc.rs:1: Node comes from the crate's root, which hides its layer";
        assert_eq!(check("fn f(_: crate::Node) {}"), [expected]);
        assert_eq!(
            check("use crate as root;"),
            ["synod/src/net/rpc.rs:1: an alias hides the layers of its paths"]
        );
        let stray = findings(super::check, &[("synod/src/misc.rs", "")]);
        assert_eq!(stray, ["synod/src/misc.rs:1: this file belongs to no layer"]);
    }

    #[test]
    fn lower_layers_siblings_links_and_tests_are_allowed() {
        let text = "/// See [`crate::Node`].\nuse crate::base::Retry;\nuse crate::net::Tls;\nuse super::endpoint::Ports;\n\
                    pub(crate) fn f() {}\n#[cfg(test)]\nmod tests { use crate::api::Node; }\n";
        assert_eq!(check(text), Vec::<String>::new());
    }
}
