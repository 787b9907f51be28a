//! A schema and its imports, with every `$ref` resolved among them. Nothing else is ever loaded.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use boon::Draft;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value;
use url::Url;

use crate::error::SchemaError;
use crate::json::Json;
use crate::model::Schema;

/// Keywords whose value is a schema or an array of schemas.
pub(super) const APPLICATORS: [&str; 15] = [
    "additionalItems",
    "additionalProperties",
    "allOf",
    "anyOf",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "oneOf",
    "prefixItems",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];

/// Keywords whose value maps names to schemas.
pub(super) const MAPS: [&str; 6] = [
    "$defs",
    "definitions",
    "dependencies",
    "dependentSchemas",
    "patternProperties",
    "properties",
];

const POINTER_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'~');

/// A parsed schema and its imports. Each `$ref` is replaced by its target's [`Place::url`], unless it names a metaschema or a remote document.
pub(crate) struct Documents {
    /// The JSON documents: first the schema itself, and then its imports.
    pub(super) values: Vec<Value>,
    /// The draft of the schema itself.
    pub(super) draft: Draft,
    /// Every subschema that is an object.
    pub(super) places: BTreeSet<Place>,
    /// Set if a `$ref` is an unresolved HTTP URL, which another registry may have downloaded. Only a new schema is refused with this error.
    /// Compatibility checks compare such references by their text.
    pub(super) remote_ref: Option<SchemaError>,
    targets: HashMap<String, Place>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) document: usize,
    pub(super) pointer: String,
}

/// A document, or a subschema with its own `$id`. References inside it are relative to it.
struct Resource {
    url: Url,
    root: Place,
    draft: Draft,
}

#[derive(Default)]
struct Index {
    /// Keyed by URL. An import is also keyed by the name of its reference.
    resources: HashMap<String, Rc<Resource>>,
    anchors: HashMap<(Place, String), Place>,
    unresolved: Vec<(Place, Rc<Resource>, String)>,
    remote_ref: Option<SchemaError>,
    places: BTreeSet<Place>,
}

impl Documents {
    pub(crate) fn parse(schema: &Schema) -> Result<Self, SchemaError> {
        let mut values = vec![Json::parse_schema(&schema.text)?.to_value()];
        for import in &schema.imports {
            let json =
                Json::parse_schema(&import.text).map_err(|error| error.in_import(&import.name))?;
            values.push(json.to_value());
        }
        let mut index = Index::default();
        let base = Url::parse("schema:///").expect("the URL is valid");
        let names = [""]
            .into_iter()
            .chain(schema.imports.iter().map(|import| import.name.as_str()));
        for (document, (name, value)) in names.zip(&values).enumerate() {
            let root = Place {
                document,
                pointer: String::new(),
            };
            let resource = Rc::new(Resource {
                url: without_fragment(&base, name).unwrap_or_else(|| base.clone()),
                root: root.clone(),
                draft: draft_of(value),
            });
            for key in [name.trim_end_matches('#'), resource.url.as_str()] {
                index
                    .resources
                    .entry(key.to_owned())
                    .or_insert_with(|| resource.clone());
            }
            index.visit(value, root, &resource);
        }
        let resolved = index.resolve_all(&values)?;
        let draft = draft_of(&values[0]);
        let mut targets = HashMap::new();
        for (place, target) in resolved {
            if let Some(value) = place.find_mut(&mut values) {
                value["$ref"] = target.url().into();
            }
            targets.insert(target.url(), target);
        }
        Ok(Self {
            values,
            draft,
            places: index.places,
            remote_ref: index.remote_ref,
            targets,
        })
    }

    pub(super) fn target(&self, reference: &str) -> Option<&Value> {
        self.targets.get(reference)?.find(&self.values)
    }
}

impl Index {
    fn visit(&mut self, value: &Value, place: Place, outer: &Rc<Resource>) {
        let Value::Object(object) = value else { return };
        if !self.places.insert(place.clone()) {
            return;
        }
        let text = |keyword: &str| object.get(keyword).and_then(Value::as_str);
        let id = text(if outer.draft == Draft::V4 {
            "id"
        } else {
            "$id"
        })
        .unwrap_or_default();
        let (address, fragment) = id.split_once('#').unwrap_or((id, ""));
        let mut resource = outer.clone();
        if let Some(url) = without_fragment(&outer.url, address).filter(|_| !address.is_empty()) {
            resource = Rc::new(Resource {
                url,
                root: place.clone(),
                draft: outer.draft,
            });
            self.resources
                .entry(resource.url.to_string())
                .or_insert_with(|| resource.clone());
        }
        for anchor in [Some(fragment), text("$anchor"), text("$dynamicAnchor")]
            .into_iter()
            .flatten()
        {
            self.anchors
                .entry((resource.root.clone(), anchor.to_owned()))
                .or_insert_with(|| place.clone());
        }
        if let Some(reference) = text("$ref") {
            self.unresolved
                .push((place.clone(), resource.clone(), reference.to_owned()));
        }
        for (keyword, value) in object {
            let (is_applicator, is_map) = (
                APPLICATORS.contains(&keyword.as_str()),
                MAPS.contains(&keyword.as_str()),
            );
            match value {
                Value::Array(schemas) if is_applicator => {
                    for (index, schema) in schemas.iter().enumerate() {
                        self.visit(
                            schema,
                            place.child(keyword).child(&index.to_string()),
                            &resource,
                        );
                    }
                }
                Value::Object(schemas) if is_map => {
                    for (name, schema) in schemas {
                        self.visit(schema, place.child(keyword).child(name), &resource);
                    }
                }
                schema if is_applicator => self.visit(schema, place.child(keyword), &resource),
                _ => {}
            }
        }
    }

    /// Returns the place of each `$ref` with the place of its target.
    fn resolve_all(&mut self, values: &[Value]) -> Result<Vec<(Place, Place)>, SchemaError> {
        let mut resolved = Vec::new();
        while let Some((place, resource, reference)) = self.unresolved.pop() {
            let found = self
                .resolve(&resource, &reference)
                .and_then(|(target, resource)| {
                    let value = target
                        .find(values)
                        .filter(|value| value.is_object() || value.is_boolean())?;
                    Some((value, target, resource))
                });
            match found {
                Some((value, target, resource)) => {
                    // Index the target too: it can be under an unknown keyword, which the first traversal has skipped.
                    self.visit(value, target.clone(), &resource);
                    resolved.push((place, target));
                }
                None if Draft::from_url(reference.split('#').next().unwrap_or_default())
                    .is_some() => {}
                None => {
                    let error = SchemaError::invalid(format!(
                        "the $ref \"{reference}\" at #{} is neither in the schema nor in its references; URLs and files are never opened",
                        place.pointer
                    ));
                    if !reference.starts_with("http://") && !reference.starts_with("https://") {
                        return Err(error);
                    }
                    self.remote_ref = Some(error);
                }
            }
        }
        Ok(resolved)
    }

    fn resolve(&self, from: &Rc<Resource>, reference: &str) -> Option<(Place, Rc<Resource>)> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let resource = if address.is_empty() {
            from
        } else {
            let by_url = without_fragment(&from.url, address)
                .and_then(|url| self.resources.get(url.as_str()));
            by_url.or_else(|| self.resources.get(address))?
        };
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        let target = if fragment.is_empty() || fragment.starts_with('/') {
            Place {
                document: resource.root.document,
                pointer: format!("{}{fragment}", resource.root.pointer),
            }
        } else {
            self.anchors
                .get(&(resource.root.clone(), fragment.into_owned()))?
                .clone()
        };
        Some((target, resource.clone()))
    }
}

impl Place {
    pub(super) fn document_url(document: usize) -> String {
        format!("document:///{document}")
    }

    fn url(&self) -> String {
        format!(
            "{}#{}",
            Self::document_url(self.document),
            utf8_percent_encode(&self.pointer, POINTER_ESCAPES)
        )
    }

    fn child(&self, name: &str) -> Self {
        Self {
            document: self.document,
            pointer: format!(
                "{}/{}",
                self.pointer,
                name.replace('~', "~0").replace('/', "~1")
            ),
        }
    }

    fn find<'a>(&self, values: &'a [Value]) -> Option<&'a Value> {
        values[self.document].pointer(&self.pointer)
    }

    pub(super) fn find_mut<'a>(&self, values: &'a mut [Value]) -> Option<&'a mut Value> {
        values[self.document].pointer_mut(&self.pointer)
    }
}

fn without_fragment(base: &Url, address: &str) -> Option<Url> {
    let mut url = base.join(address).ok()?;
    url.set_fragment(None);
    Some(url)
}

/// Draft 7 if `$schema` is missing or unknown.
pub(super) fn draft_of(schema: &Value) -> Draft {
    schema["$schema"]
        .as_str()
        .and_then(Draft::from_url)
        .unwrap_or(Draft::V7)
}
