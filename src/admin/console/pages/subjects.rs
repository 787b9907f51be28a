//! `/subjects` and `/subject`: the schema registry's subjects, and the versions of one of them. The registry's `Reader` applies the viewer's ACLs.

use std::collections::BTreeSet;

use maud::{Html, html};
use serde::Serialize;

use super::{Context, Page, PageError};
use crate::console::html::parts::{self, fact};
use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::{pager, search, table};
use crate::console::html::units::length;
use crate::console::query::{Paged, Query, link};
use crate::console::records::display_schema;
use corelog_registry::Reader;
use corelog_schema::{Format, Reference};

#[derive(Serialize)]
pub struct Subjects {
    subjects: Paged<SubjectRow>,
}

#[derive(Serialize)]
struct SubjectRow {
    subject: String,
    compatibility: &'static str,
    version_count: usize,
    /// `null` if the subject has just been deleted.
    latest: Option<VersionRow>,
}

#[derive(Serialize)]
struct VersionRow {
    version: i32,
    id: i32,
    guid: String,
    #[serde(rename = "type")]
    format: Format,
}

#[derive(Serialize)]
pub struct Subject {
    subject: String,
    compatibility: &'static str,
    /// The version that the parameter `version` selects, or the latest.
    #[serde(flatten)]
    shown: VersionRow,
    references: Vec<Reference>,
    /// The referenced subjects that the viewer may open.
    #[serde(skip)]
    linked: BTreeSet<String>,
    schema: String,
    /// The subject's versions, the newest first.
    versions: Paged<Option<VersionRow>>,
}

pub fn list(context: &Context, reader: &Reader) -> Subjects {
    let (matches, mut subjects) = (context.query.search(), reader.subjects());
    subjects.retain(|subject| matches(subject));
    Subjects {
        subjects: context.query.page_of(subjects).map(|subject| SubjectRow {
            compatibility: reader.level(&subject),
            version_count: reader
                .versions(&subject)
                .map_or(0, |versions| versions.len()),
            latest: reader
                .version(&subject, None)
                .ok()
                .as_ref()
                .map(VersionRow::of),
            subject,
        }),
    }
}

pub fn one(context: &Context, reader: &Reader) -> Result<Subject, PageError> {
    let subject = context.query.get("name");
    let number = match context.query.get("version") {
        "" => None,
        text => Some(
            text.parse()
                .map_err(|_| PageError::bad_request("The version must be a number."))?,
        ),
    };
    let shown = reader.version(subject, number)?;
    let numbers = reader.versions(subject)?.into_iter().rev().collect();
    let referenced = shown
        .definition
        .references
        .iter()
        .map(|reference| &reference.subject);
    Ok(Subject {
        linked: referenced
            .filter(|subject| reader.versions(subject).is_ok())
            .cloned()
            .collect(),
        subject: subject.to_owned(),
        compatibility: reader.level(subject),
        shown: VersionRow::of(&shown),
        references: shown.definition.references,
        schema: shown.definition.text,
        versions: (context.query.page_of(numbers)).map(|number| {
            reader
                .version(subject, Some(number))
                .ok()
                .as_ref()
                .map(VersionRow::of)
        }),
    })
}

impl VersionRow {
    fn of(described: &corelog_registry::Described) -> Self {
        Self {
            version: described.version,
            id: described.id,
            guid: described.guid.clone(),
            format: described.definition.format,
        }
    }
}

fn version_link(subject: &str, version: i32) -> String {
    link(
        "/subject",
        [("name", subject), ("version", version.to_string().as_str())],
    )
}

impl Page for Subjects {
    fn title(&self) -> String {
        "Schemas".to_owned()
    }

    fn body(&self, query: &Query) -> Html {
        let columns = [
            Text("Subject"),
            Text("Compatibility"),
            Number("Versions"),
            Text("Type"),
            Number("Latest version"),
            Number("Id"),
        ];
        html! {
            div.tools { (search(query, "Subject")) }
            (table(&columns, &self.subjects.rows, "No subjects found.", |row| html! {
                td { a href=(link("/subject", [("name", row.subject.as_str())])) { (parts::name(&row.subject)) } }
                td { (row.compatibility) }
                td.n { (length(row.version_count)) }
                @if let Some(latest) = &row.latest {
                    td { (latest.format.name()) }
                    td.n { (latest.version) }
                    td.n { (latest.id) }
                }
            }))
            (pager(query, &self.subjects))
        }
    }
}

impl Page for Subject {
    fn title(&self) -> String {
        format!("Subject {}", self.subject)
    }

    fn body(&self, query: &Query) -> Html {
        let versions: Vec<_> = self.versions.rows.iter().flatten().collect();
        html! {
            dl.facts {
                (fact("Version", self.shown.version))
                (fact("Id", self.shown.id))
                (fact("Type", self.shown.format.name()))
                (fact("Compatibility", self.compatibility))
            }
            article.record { dl { dt { "Schema" } dd { div.payload { (display_schema(&self.schema)) } } } }
            @if !self.references.is_empty() {
                h2 { "References" }
                (table(&[Text("Name"), Text("Subject"), Number("Version")], &self.references, "", |reference| html! {
                    td { (parts::name(&reference.name)) }
                    td {
                        @if self.linked.contains(&reference.subject) {
                            a href=(version_link(&reference.subject, reference.version)) { (parts::name(&reference.subject)) }
                        } @else {
                            (parts::name(&reference.subject))
                        }
                    }
                    td.n { (reference.version) }
                }))
            }
            h2 { "Versions" }
            (table(&[Number("Version"), Number("Id"), Text("Type"), Text("GUID")], &versions, "No versions found.", |row| html! {
                td.n { a href=(version_link(&self.subject, row.version)) { (row.version) } }
                td.n { (row.id) }
                td { (row.format.name()) }
                td { (row.guid) }
            }))
            (pager(query, &self.versions))
        }
    }
}
