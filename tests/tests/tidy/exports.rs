//! What the crates export: each name has one meaning, and each `pub` item has a user.

use crate::modules::{Module, ModulePath, modules};
use crate::{Package, none, packages};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use syn::visit::{self, Visit};
use syn::{ImplItem, Item, ItemImpl, UseTree, Visibility};

/// Their `pub` items are for executables that are not in the workspace, or for their own.
const NO_LIBRARIES: &[&str] = &["tests", "fuzz-targets", "testkit"];

/// Names that a crate exports, each with the crate and the module that define it.
fn exports(
    package: &Package,
    modules: &[Module],
    crates: &BTreeMap<String, String>,
) -> BTreeMap<String, BTreeSet<(String, String)>> {
    let by_path: BTreeMap<&ModulePath, &Module> = modules.iter().map(|module| (&module.path, module)).collect();
    let mut found: BTreeMap<String, BTreeSet<(String, String)>> = BTreeMap::new();
    let mut open = vec![Vec::new()];
    while let Some(path) = open.pop() {
        let Some(module) = by_path.get(&path) else { continue };
        for item in &module.items {
            if let Some(name) = public_name(item) {
                found.entry(name).or_default().insert((package.name.clone(), path.join("::")));
            }
            match item {
                Item::Mod(item) if matches!(item.vis, Visibility::Public(_)) => {
                    open.push([path.clone(), vec![item.ident.to_string()]].concat());
                }
                Item::Use(item) if matches!(item.vis, Visibility::Public(_)) => {
                    let mut names = Vec::new();
                    flatten(&item.tree, &mut Vec::new(), &mut names);
                    for (from, name) in names {
                        let first = from.first().cloned().unwrap_or_default();
                        let is_module = by_path.contains_key(&[path.clone(), vec![first.clone()]].concat());
                        if let Some(other) = crates.get(&first).filter(|_| !is_module) {
                            found.entry(name).or_default().insert((other.clone(), String::new()));
                            continue;
                        }
                        let from: ModulePath =
                            from.into_iter().filter(|name| name != "crate" && name != "self").collect();
                        let full = [path.clone(), from.clone()].concat();
                        let from = if by_path.contains_key(&full) { full } else { from };
                        match name.as_str() {
                            "*" => open.push(from),
                            _ => drop(found.entry(name).or_default().insert((package.name.clone(), from.join("::")))),
                        }
                    }
                }
                _ => {}
            }
        }
    }
    found
}

fn flatten(tree: &UseTree, path: &mut ModulePath, found: &mut Vec<(ModulePath, String)>) {
    match tree {
        UseTree::Path(next) => {
            path.push(next.ident.to_string());
            flatten(&next.tree, path, found);
            path.pop();
        }
        UseTree::Group(group) => group.items.iter().for_each(|tree| flatten(tree, path, found)),
        UseTree::Name(name) => found.push((path.clone(), name.ident.to_string())),
        UseTree::Rename(name) => found.push((path.clone(), name.rename.to_string())),
        UseTree::Glob(_) => found.push((path.clone(), "*".to_owned())),
    }
}

fn public_name(item: &Item) -> Option<String> {
    let (visibility, name) = match item {
        Item::Const(item) => (&item.vis, &item.ident),
        Item::Enum(item) => (&item.vis, &item.ident),
        Item::Fn(item) => (&item.vis, &item.sig.ident),
        Item::Static(item) => (&item.vis, &item.ident),
        Item::Struct(item) => (&item.vis, &item.ident),
        Item::Trait(item) => (&item.vis, &item.ident),
        Item::Type(item) => (&item.vis, &item.ident),
        _ => return None,
    };
    matches!(visibility, Visibility::Public(_)).then(|| name.to_string())
}

/// The names under which the workspace's crates know each other.
fn crate_names(packages: &[Package]) -> BTreeMap<String, String> {
    let both = |package: &Package| {
        let name = package.name.replace('-', "_");
        [(name.clone(), package.name.clone()), (format!("pollux_{name}"), package.name.clone())]
    };
    packages.iter().flat_map(both).collect()
}

fn is_library(package: &&Package) -> bool {
    package.folder.join("src/lib.rs").is_file() && !NO_LIBRARIES.contains(&package.name.as_str())
}

#[test]
fn an_exported_name_has_one_meaning() {
    let packages = packages();
    let crates = crate_names(&packages);
    let mut owners: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for package in packages.iter().filter(is_library) {
        for (name, places) in exports(package, &modules(package), &crates) {
            // System tests reach these names only through `harness::cluster`, where `Member` and `Link` are clear.
            let places =
                places.into_iter().filter(|(owner, module)| owner != "harness" || !module.starts_with("cluster::"));
            owners.entry(name).or_default().extend(places.map(|(owner, _)| owner));
        }
    }
    let shared = owners.iter().filter(|(name, owners)| owners.len() > 1 && *name != "partition_for");
    none(
        "names that crates export for different things",
        &shared.map(|(name, by)| format!("{name}: {by:?}")).collect::<Vec<_>>(),
    );
}

/// Words of all sources of a package, without those below `src` if only its tests and examples are wanted.
fn words(folder: &Path, found: &mut BTreeSet<String>) {
    let mut paths = Vec::new();
    if folder.is_dir() {
        crate::sources(folder, &mut paths);
    }
    for path in paths {
        let text = fs::read_to_string(&path).expect("a source can be read");
        let is_word = |c: char| c.is_alphanumeric() || c == '_';
        found.extend(text.split(|c| !is_word(c)).filter(|word| !word.is_empty()).map(str::to_owned));
    }
}

/// Types that others meet without naming them: in fields, variants and signatures that they see.
#[derive(Default)]
struct Signatures {
    words: BTreeSet<String>,
}

impl<'ast> Visit<'ast> for Signatures {
    fn visit_signature(&mut self, signature: &'ast syn::Signature) {
        let mut inner = TypeNames(&mut self.words);
        inner.visit_signature(signature);
    }

    fn visit_field(&mut self, field: &'ast syn::Field) {
        TypeNames(&mut self.words).visit_field(field);
    }

    fn visit_item_type(&mut self, item: &'ast syn::ItemType) {
        TypeNames(&mut self.words).visit_type(&item.ty);
    }

    fn visit_item_trait(&mut self, item: &'ast syn::ItemTrait) {
        TypeNames(&mut self.words).visit_item_trait(item);
    }

    fn visit_item_impl(&mut self, item: &'ast ItemImpl) {
        if item.trait_.is_some() {
            TypeNames(&mut self.words).visit_generics(&item.generics);
        }
        for item in &item.items {
            match item {
                ImplItem::Fn(method) => self.visit_signature(&method.sig),
                ImplItem::Type(item) => TypeNames(&mut self.words).visit_type(&item.ty),
                _ => {}
            }
        }
    }

    fn visit_block(&mut self, _: &'ast syn::Block) {}
}

struct TypeNames<'a>(&'a mut BTreeSet<String>);

impl<'ast> Visit<'ast> for TypeNames<'_> {
    fn visit_path(&mut self, path: &'ast syn::Path) {
        self.0.extend(path.segments.iter().map(|segment| segment.ident.to_string()));
        visit::visit_path(self, path);
    }
}

#[test]
fn what_is_public_has_a_user() {
    let packages = packages();
    let crates = crate_names(&packages);
    let mut by_package = BTreeMap::new();
    for package in &packages {
        let mut found = BTreeSet::new();
        words(&package.folder, &mut found);
        by_package.insert(&package.name, found);
    }
    let mut unused = Vec::new();
    for package in packages.iter().filter(is_library) {
        let mut own = BTreeSet::new();
        ["tests", "src/bin", "build.rs"].iter().for_each(|folder| words(&package.folder.join(folder), &mut own));
        own.extend(
            fs::read_to_string(package.folder.join("src/main.rs"))
                .unwrap_or_default()
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .map(str::to_owned),
        );
        let mut signatures = Signatures::default();
        let modules = modules(package);
        modules.iter().flat_map(|module| &module.items).for_each(|item| signatures.visit_item(item));
        for (name, places) in exports(package, &modules, &crates) {
            let is_own = places.iter().any(|(owner, _)| *owner == package.name);
            let elsewhere = by_package.iter().any(|(other, words)| **other != package.name && words.contains(&name));
            if is_own && !elsewhere && !own.contains(&name) && !signatures.words.contains(&name) {
                unused.push(format!("{}: {name}", package.name));
            }
        }
    }
    none("pub items that no other crate uses (make them private, or delete them)", &unused);
}
