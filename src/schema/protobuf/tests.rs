use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};
use serde_json::json;

use super::{builtin, parse};
use crate::tests::{
    Dice, assert_invalid, assert_rules, backward, for_similar_pairs, stored, with_imports,
};
use crate::{Decoder, Encoder, Format, Schema, SchemaError, Worker};

/// Text without `message M` or `syntax` is the body of the message `M`. It is proto2 if it starts with `2`.
pub(super) fn proto(text: &str) -> Schema {
    let (version, text) = text.strip_prefix('2').map_or((3, text), |rest| (2, rest));
    let text = match text {
        _ if text.contains("syntax") => text.to_owned(),
        _ if text.contains("message M") => format!("syntax = 'proto{version}'; {text}"),
        _ => format!(
            "syntax = 'proto{version}'; message M {{ {text} }} message A {{}} message B {{}} enum E {{ X = 0; }}"
        ),
    };
    Schema::new(Format::Protobuf, text)
}

pub(super) fn as_descriptor(schema: &Schema) -> Schema {
    Schema {
        text: Worker::in_process().serialized(schema).unwrap(),
        ..schema.clone()
    }
}

const PROTO3: &str = r#"syntax = "proto3";
package shop.v1;

import public "google/type/money.proto";
import "confluent/meta.proto";

option java_package = "com.shop";
option optimize_for = CODE_SIZE;

message Order {
  option (confluent.message_meta) = { doc: "a \"b\" é\n" params: { key: "a" value: "1" } params: { key: "b" value: "2" } tags: "x" };
  reserved 8;
  reserved 100 to max;
  reserved "old";
  optional string note = 7 [json_name = "n", deprecated = true];
  message Line {
    repeated sint64 counts = 1 [packed = false];
  }
  message Last {
  }
  map<string, .shop.v1.Order.Line> line_by_id = 2;
  oneof payment {
    .google.type.Money cash = 5;
    bytes token = 3;
  }
  map<int32, .shop.v1.State> states = 1;
}
enum State {
  option allow_alias = true;
  reserved -5 to -2;
  NEW = 0;
  DONE = 1 [deprecated = true];
  LOST = -1;
  FINISHED = 1;
}
service Shop {
  rpc Place(stream .shop.v1.Order) returns (.shop.v1.Order.Last) {
    option idempotency_level = IDEMPOTENT;
  }
}
"#;

const PROTO2: &str = r#"syntax = "proto2";

import "google/protobuf/descriptor.proto";

option (ratio) = -1e999;
option (labels) = "a";
option (labels) = "b";
option (sample) = { Item: { big: -inf } small: 1e-7 id: -3 [extra]: 4 };

extend .google.protobuf.FileOptions {
  optional double ratio = 50000;
  repeated string labels = 50001;
  optional .Old sample = 50002;
}
extend .google.protobuf.ExtensionRangeOptions {
  optional bool open = 50000;
}
extend .Old {
  optional int32 extra = 100 [default = 3];
}
message Old {
  required int64 id = 9 [default = -9223372036854775808];
  optional float small = 8 [default = -inf];
  optional bytes raw = 7 [default = "\000\377\\"];
  message First {
  }
  repeated group Item = 6 {
    optional double big = 1 [default = 1e30];
  }
  optional group Other = 5 {
  }
  optional .Old.Kind kind = 4 [default = B];
  extensions 100 to 199 [(open) = true];
  extensions 300 to 300 [(open) = true];
  enum Kind {
    B = 2;
    A = 1;
  }
}
"#;

#[test]
fn text_and_descriptor_print_the_same_and_lose_nothing() {
    for text in [PROTO3, PROTO2] {
        assert_eq!(stored(&proto(text), false), text);
        assert_eq!(stored(&as_descriptor(&proto(text)), false), text);
    }
}

#[test]
fn comments_layout_and_relative_names_do_not_matter() {
    let loose = proto("package p; /* { */ message M { // why\n N n=1; message N{} }");
    let expected =
        "syntax = \"proto3\";\npackage p;\n\nmessage M {\n  .p.M.N n = 1;\n  message N {\n  }\n}\n";
    assert_eq!(stored(&loose, false), expected);
    assert_eq!(
        stored(&proto(&format!("\u{feff}{expected}")), false),
        expected
    );
}

#[test]
fn normalization_sorts_fields_but_moves_no_message() {
    let (one, other) = (
        proto("int32 a = 1; oneof o { A b = 2; B c = 3; }"),
        proto("oneof o { B c = 3; A b = 2; } int32 a = 1;"),
    );
    assert_ne!(stored(&one, false), stored(&other, false));
    assert_eq!(stored(&one, true), stored(&other, true));
    for text in [PROTO3, PROTO2] {
        let positions = |text: &str| super::message_positions(&super::link(&proto(text)).unwrap());
        assert_eq!(positions(&stored(&proto(text), true)), positions(text));
    }
    assert!(stored(&proto(PROTO3), true).contains("NEW = 0;\n  LOST = -1;"));
}

#[test]
fn built_in_imports_need_no_reference() {
    let imports: String = builtin::FILES
        .iter()
        .map(|(name, _)| ["import '", name, "';"].concat())
        .collect();
    stored(
        &proto(&format!(
            "{imports} message M {{ confluent.type.Decimal d = 1; google.type.Month m = 2; }}"
        )),
        false,
    );
    assert!(
        stored(
            &proto("string s = 1 [(confluent.field_meta).tags = 'PII'];"),
            false
        )
        .contains("import \"confluent/meta.proto\"")
    );
}

#[test]
fn a_descriptor_has_a_supported_syntax_or_none() {
    let with_syntax = |syntax: &str| {
        let descriptor = prost_types::FileDescriptorProto {
            syntax: Some(syntax.to_owned()),
            ..Default::default()
        };
        Schema::new(
            Format::Protobuf,
            BASE64_STANDARD.encode(descriptor.encode_to_vec()),
        )
    };
    assert_invalid(&with_syntax("editions"), "editions are not supported");
    assert_invalid(&with_syntax("proto4"), "unknown syntax 'proto4'");
    assert_eq!(
        stored(&with_syntax(""), false),
        stored(&with_syntax("proto2"), false)
    );
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    for (text, reason) in [
        ("\nint32 a = ;", "line 2:"),
        ("\n\nMissing a = 1;", "line 3:"),
        (
            "edition = '2023'; // no syntax\nmessage M {}",
            "editions are not supported",
        ),
        ("int32 a = 1; int32 b = 1;", "already used"),
        ("int32 id = 1; int32 id = 2;", "conflicts with field"),
        (
            "2optional int32 a_b = 1; optional int32 aB = 2;",
            "have the JSON name 'aB'",
        ),
        (
            &("message M {".repeat(40) + &"}".repeat(40)),
            "nested 31 deep",
        ),
        ("import 'other.proto'; message M {}", "needs a reference"),
        ("import 'default'; message M {}", "cycle"),
    ] {
        assert_invalid(&proto(text), reason);
    }
    assert_invalid(&Schema::new(Format::Protobuf, "////"), "descriptor");
}

#[test]
fn an_import_never_comes_from_the_file_system() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("real.proto");
    std::fs::write(&path, "syntax = 'proto3'; message Real {}").unwrap();
    assert_invalid(
        &proto(&format!(
            "import '{}'; message M {{ Real r = 1; }}",
            path.display()
        )),
        "",
    );
}

#[test]
fn messages_in_references_are_compared() {
    let schema = |of: &str| {
        let import = as_descriptor(&proto(&format!(
            "package x; message Money {{ {of} cents = 1; }}"
        )));
        with_imports(
            Format::Protobuf,
            "syntax = 'proto3'; import 'm.proto'; message M { map<string, x.Money> m = 1; }",
            &[("m.proto", &import.text)],
        )
    };
    assert!(backward(&schema("int32"), &schema("int64")).is_empty());
    assert_eq!(
        backward(&schema("int32"), &schema("string")),
        [
            "FIELD_SCALAR_KIND_CHANGED at x.Money.cents: field 1 has the type string in the new schema, but int32 in the old schema"
        ]
    );
}

#[test]
fn only_the_listed_changes_are_incompatible() {
    assert_rules(
        proto,
        &[
            (
                "package a; message M {}",
                "package b; message M {}",
                "PACKAGE_CHANGED",
            ),
            ("message N {}", "", "MESSAGE_REMOVED at M.N:"),
            (
                "message M {} message N {}",
                "message N {} message O {} message M {}",
                "",
            ),
            ("map<string, A> m = 1; int32 b = 2;", "string c = 3;", ""),
            (
                "map<string, int32> m = 1;",
                "map<string, int64> renamed = 1;",
                "",
            ),
            (
                "map<string, A> m = 1;",
                "map<string, B> m = 1;",
                "FIELD_NAMED_TYPE_CHANGED at M.m:",
            ),
            (
                "map<string, A> m = 1;",
                "map<int32, A> m = 1;",
                "FIELD_SCALAR_KIND_CHANGED",
            ),
            (
                "map<string, A> m = 1;",
                "repeated A m = 1;",
                "FIELD_KIND_CHANGED",
            ),
            (
                "map<string, A> m = 1;",
                "repeated P m = 1; message P { option map_entry = true; string key = 1; A value = 2; }",
                "",
            ),
            ("A a = 1;", "B a = 1;", "FIELD_NAMED_TYPE_CHANGED"),
            ("A a = 1;", "bytes a = 1;", "FIELD_KIND_CHANGED"),
            (
                "int32 a = 1; string b = 2; fixed32 c = 3;",
                "E x = 1; bytes y = 2; sfixed32 z = 3;",
                "",
            ),
            ("int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
            ("float a = 1;", "double a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
            (
                "int32 a = 1; int32 b = 2; optional string c = 3;",
                "optional int32 a = 1; repeated int32 b = 2; repeated string c = 3;",
                "",
            ),
            (
                "optional int32 a = 1;",
                "repeated int32 a = 1;",
                "FIELD_NUMERIC_LABEL_CHANGED",
            ),
            ("optional int32 a = 1;", "", ""),
            (
                "2",
                "2 required int32 a = 1;",
                "REQUIRED_FIELD_ADDED at M.a:",
            ),
            (
                "2 optional string a = 1;",
                "2 required string a = 1;",
                "REQUIRED_FIELD_ADDED",
            ),
            ("2 required int32 a = 1;", "2", "REQUIRED_FIELD_REMOVED"),
            ("oneof o { A a = 1; }", "oneof o { A a = 1; B b = 2; }", ""),
            (
                "oneof o { A a = 1; B b = 2; }",
                "oneof o { A a = 1; }",
                "ONEOF_FIELD_REMOVED at M.b:",
            ),
            (
                "oneof o { A a = 1; B b = 2; }",
                "oneof p { A a = 1; B b = 2; }",
                "",
            ),
            ("oneof o { A a = 1; B b = 2; }", "A a = 1;", ""),
            ("A a = 1;", "oneof o { A a = 1; B b = 2; }", ""),
            (
                "A a = 1; B b = 2;",
                "oneof o { A a = 1; B b = 2; }",
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF at M.o:",
            ),
            (
                "oneof o { A a = 1; } B b = 2;",
                "oneof o { A a = 1; B b = 2; }",
                "FIELD_MOVED_TO_EXISTING_ONEOF at M.b:",
            ),
        ],
    );
}

#[test]
fn a_record_names_its_message_by_indexes() {
    let schema = proto(
        "package p; message M { int32 a_b = 1; } message N { map<int32, bool> m = 1; message O { int64 n = 1; } }",
    );
    let encode = |message, json: &str| Encoder::new(&schema, message)?.encode(json.as_bytes());
    let decode = |body: &[u8]| Decoder::new(&schema).unwrap().decode(body);
    assert_eq!(encode(None, r#"{"aB":5}"#).unwrap(), [0, 8, 5]);
    assert_eq!(encode(Some("N.O"), r#"{"n":5}"#).unwrap(), [4, 2, 2, 8, 5]);
    assert_eq!(decode(&[0]).unwrap(), r#"{"a_b":0}"#);
    for without_or_with_the_map in [0, 2] {
        assert_eq!(
            decode(&[4, 2, without_or_with_the_map, 8, 5]).unwrap(),
            r#"{"n":"5"}"#
        );
    }
    for wrong in [&[][..], &[2, 4], &[1], &[0xfe, 0xff, 0xff, 0x7f], &[0, 8]] {
        assert!(
            matches!(decode(wrong), Err(SchemaError::BadRecord(_))),
            "{wrong:?}"
        );
    }
    assert!(
        encode(None, r#"{"a_b":"x"}"#)
            .unwrap_err()
            .to_string()
            .starts_with("at a_b: ")
    );
    assert!(
        encode(Some("Z"), "{}")
            .unwrap_err()
            .to_string()
            .ends_with("it has p.M, p.N, p.N.O")
    );
    let required = Encoder::new(&proto("2 required int32 a = 1;"), None)
        .unwrap()
        .encode(b"{}");
    assert_eq!(
        required,
        Err(SchemaError::bad_record("the required field M.a is missing"))
    );
}

pub(crate) fn random_schema(dice: Dice) -> Schema {
    let is_proto2 = dice.seed & 1 == 0;
    let types = [
        "int32", "uint64", "bool", "sint32", "sint64", "fixed32", "sfixed32", "float", "double",
        "string", "bytes", "A",
    ];
    let message = |name: &str, field_count: u32, types: &[&str]| {
        let (mut fields, mut oneof) = (String::new(), String::new());
        for number in 1..=field_count {
            let of = dice.pick(&format!("{name}{number}:"), types);
            let field = format!("f{number} = {number};");
            match dice.roll(&format!("{name}{number}"), 7) {
                0 => {}
                1 | 2 => oneof += &format!("{of} {field}"),
                3 => fields += &format!("map<int32, {of}> {field}"),
                4 => fields += &format!("repeated {of} {field}"),
                5 => fields += &format!("optional {of} {field}"),
                _ => fields += &format!("{} {of} {field}", if is_proto2 { "required" } else { "" }),
            }
        }
        if !oneof.is_empty() {
            fields += &format!("oneof {} {{ {oneof} }}", dice.pick(name, &["o", "p"]));
        }
        format!("message {name} {{ {fields} }}")
    };
    proto(&format!(
        "{} {} {}",
        if is_proto2 { "2" } else { "" },
        message("M", 4, &types),
        message("A", 1, &types[..11])
    ))
}

/// Sets every field, and the last field of the oneof.
fn full_value(kind: &Kind) -> serde_json::Value {
    let Kind::Message(message) = kind else {
        return match kind {
            Kind::Bool => json!(true),
            Kind::String | Kind::Bytes => json!("dGV4"),
            _ => json!(1),
        };
    };
    let is_overwritten = |field: &prost_reflect::FieldDescriptor| {
        field
            .containing_oneof()
            .is_some_and(|oneof| oneof.fields().last().as_ref() != Some(field))
    };
    let entry = |field: prost_reflect::FieldDescriptor| {
        let value = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                json!({"1": full_value(&entry.map_entry_value_field().kind())})
            }
            kind if field.is_list() => json!([full_value(&kind)]),
            kind => full_value(&kind),
        };
        (field.name().to_owned(), value)
    };
    message
        .fields()
        .filter(|field| !is_overwritten(field))
        .map(entry)
        .collect()
}

/// Whether a packed list meets a field without a label. The rules permit that, although the reader cannot use the list.
fn unpacks(writer: &MessageDescriptor, reader: &MessageDescriptor) -> bool {
    writer.parent_pool().all_messages().any(|message| {
        let counterpart = reader
            .parent_pool()
            .get_message_by_name(message.full_name());
        let read_as = |number| counterpart.as_ref()?.get_field(number);
        message.fields().any(|field| {
            field.is_packed() && read_as(field.number()).is_some_and(|field| !field.is_list())
        })
    })
}

/// A message that the new schema has read and written again must still be the same for the old schema.
#[test]
fn old_data_is_readable_with_every_schema_that_is_backward_compatible() {
    for_similar_pairs(200, |old, new| {
        let (old, new) = (random_schema(old), random_schema(new));
        if old == new || !backward(&old, &new).is_empty() {
            return false;
        }
        let [writer, reader] =
            [&old, &new].map(|schema| parse(schema).unwrap().messages().next().unwrap());
        if unpacks(&writer, &reader) {
            return false;
        }
        let value = full_value(&Kind::Message(writer.clone())).to_string();
        let body = Encoder::new(&old, None)
            .unwrap()
            .encode(value.as_bytes())
            .unwrap();
        let context = format!("{value} from {} to {}", old.text, new.text);
        let read = DynamicMessage::decode(reader.clone(), &body[1..]).expect(&context);
        assert!(
            reader
                .fields()
                .all(|field| !field.is_required() || read.has_field(&field)),
            "{context}"
        );
        if unpacks(&reader, &writer) {
            return true;
        }
        let [before, after] = [&body[1..], &read.encode_to_vec()]
            .map(|bytes| DynamicMessage::decode(writer.clone(), bytes).expect(&context));
        assert_eq!(before, after, "{context}");
        true
    });
}
