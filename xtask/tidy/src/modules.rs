//! Finds the files that the `mod` declarations of a file refer to.

/// Every path at which such a file can be. Cargo's root files and files with a `#[path]` have their modules next to them, and others in a
/// folder. A file doesn't show which it is, so the result has both.
pub(super) fn files(path: &str, items: &[syn::Item]) -> Vec<String> {
    let mut found = Vec::new();
    for folder in [path.rsplit_once('/').unwrap_or_default().0, path.trim_end_matches(".rs")] {
        collect(folder, items, &mut found);
    }
    found
}

fn collect(folder: &str, items: &[syn::Item], found: &mut Vec<String>) {
    for item in items {
        let syn::Item::Mod(module) = item else { continue };
        let named = module.attrs.iter().find_map(path_attribute);
        let path = join(folder, named.as_ref().unwrap_or(&module.ident.to_string()));
        match (&module.content, named) {
            (Some((_, items)), _) => collect(&path, items, found),
            (None, Some(_)) => found.push(path),
            (None, None) => found.extend([format!("{path}.rs"), format!("{path}/mod.rs")]),
        }
    }
}

fn path_attribute(attribute: &syn::Attribute) -> Option<String> {
    let pair = attribute.meta.require_name_value().ok().filter(|it| it.path.is_ident("path"))?;
    let syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(text), .. }) = &pair.value else { return None };
    Some(text.value())
}

/// Appends a relative path, and resolves its `.` and `..`.
pub(super) fn join(folder: &str, relative: &str) -> String {
    let mut parts: Vec<_> = folder.split('/').collect();
    for part in relative.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "" | "." => {}
            _ => parts.push(part),
        }
    }
    parts.join("/")
}
