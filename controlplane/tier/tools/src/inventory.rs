//! The listing of a store, grouped by segment.

use base::SortedMap;
use tier_format::{Layout, ObjectKind, SegmentName};
use tier_process::ListedObject;

#[derive(Default)]
pub(crate) struct Inventory {
    pub segments: SortedMap<SegmentName, StoredSegment>,
    /// Objects whose keys do not follow the layout.
    pub unknown_objects: usize,
}

#[derive(Default)]
pub(crate) struct StoredSegment {
    objects: Vec<(ObjectKind, ListedObject)>,
    /// Files in a directory that are still being written, or whose writer was killed.
    pub staged: Vec<ListedObject>,
}

impl Inventory {
    pub fn new(layout: Layout, listing: Vec<ListedObject>) -> Inventory {
        let mut inventory = Inventory::default();
        for object in listing {
            let Some((name, kind)) = layout.parse_key(object.staged_key().unwrap_or(&object.key)) else {
                inventory.unknown_objects += 1;
                continue;
            };
            let segment = inventory.segments.entry(name).or_default();
            match object.staged_key() {
                Some(_) => segment.staged.push(object),
                None => segment.objects.push((kind, object)),
            }
        }
        inventory
    }
}

impl StoredSegment {
    pub fn object(&self, kind: ObjectKind) -> Option<&ListedObject> {
        self.objects.iter().find(|(found, _)| *found == kind).map(|(_, object)| object)
    }

    pub fn is_complete(&self, layout: Layout) -> bool {
        layout.objects().iter().all(|kind| !kind.is_required() || self.object(*kind).is_some())
    }

    /// With the staged files, and in the order of deletion.
    pub fn all(&self, layout: Layout) -> Vec<&ListedObject> {
        self.staged.iter().chain(layout.objects().iter().filter_map(|kind| self.object(*kind))).collect()
    }
}
