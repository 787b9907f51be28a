//! Schemas as other clients and registries write them.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_types::FileDescriptorProto;

use super::MAPS_HAVE_NO_INDEX;
use super::tests::{as_descriptor, proto};
use crate::tests::{backward, stored, with_imports};
use crate::{Decoder, Encoder, Format, Normalization, Schema, Worker};

fn descriptor_of(schema: &Schema) -> FileDescriptorProto {
    let bytes = BASE64_STANDARD.decode(as_descriptor(schema).text).unwrap();
    FileDescriptorProto::decode(bytes.as_slice()).unwrap()
}

/// A letter is a nested message `n`, a `map<>` field `m`, an entry as Java writes it `e`, or one with an unusual name `u`.
fn nested(letters: &[char]) -> Schema {
    let parts = letters.iter().enumerate().map(|(place, letter)| {
        let number = 9 - place;
        let entry = |name: String| {
            format!("repeated {name} f{place} = {number}; message {name} {{ option map_entry = true; string key = 1; bool value = 2; }}")
        };
        match letter {
            'n' => format!("message N{place} {{ int32 n{place} = 1; }}"),
            'm' => format!("map<string, bool> f{place} = {number};"),
            'e' => entry(format!("F{place}Entry")),
            _ => entry(format!("Pair{place}")),
        }
    });
    proto(&format!(
        "package p; message M {{ {} }}",
        parts.collect::<String>()
    ))
}

#[test]
fn every_reader_finds_a_message_at_the_index_that_its_writer_uses() {
    for choice in 0..4_usize.pow(3) {
        let letter = |place: usize| ['n', 'm', 'e', 'u'][(choice >> (2 * place)) % 4];
        let letters = [letter(0), letter(1), 'n', letter(2)];
        let text = nested(&letters);
        let compiled = Schema::new(
            Format::Protobuf,
            BASE64_STANDARD.encode(super::parse(&text).unwrap().encode_to_vec()),
        );
        for (sent, normalization, counted) in [
            (&text, Normalization::Off, "neu"),
            (&text, Normalization::ByRegistry, "neu"),
            (&text, Normalization::ByClient, "n"),
            (&compiled, Normalization::Off, "nmeu"),
            (&compiled, Normalization::ByClient, "nmeu"),
        ] {
            let identity = Worker::in_process().identify(sent, normalization).unwrap();
            let served = proto(&identity.printed.text);
            let context = format!("{letters:?} {normalization:?} {counted}: {}", served.text);
            assert_eq!(stored(&served, false), served.text, "{context}");
            let index = letters[..2]
                .iter()
                .filter(|letter| counted.contains(**letter))
                .count();
            let mut blocks = served
                .text
                .lines()
                .filter(|line| line.starts_with("  message "));
            assert_eq!(blocks.nth(index), Some("  message N2 {"), "{context}");
            assert_eq!(
                descriptor_of(&served).message_type[0].nested_type[index].name(),
                "N2",
                "{context}"
            );
            let (json, body) = (r#"{"n2":5}"#, [4, 0, 2 * index as u8, 8, 5]);
            assert_eq!(
                Encoder::new(&served, Some("M.N2"))
                    .unwrap()
                    .encode(json.as_bytes())
                    .unwrap(),
                body,
                "{context}"
            );
            assert_eq!(
                Decoder::new(&served).unwrap().decode(&body).unwrap(),
                json,
                "{context}"
            );
        }
    }
}

#[test]
fn an_entry_that_shifts_no_message_is_a_map_field() {
    assert_eq!(
        stored(&nested(&['n', 'e']), false),
        stored(&nested(&['n', 'm']), false)
    );
}

#[test]
fn a_text_that_the_previous_release_stored_or_imported_keeps_its_indexes() {
    let imported = nested(&['m', 'n', 'n']);
    let printed = proto(&stored(&imported, false).replace(MAPS_HAVE_NO_INDEX, ""));
    let identity = super::identify(&imported, Normalization::Off).unwrap();
    assert!(identity.is_printed_as(&printed.text));
    for old in [imported, printed] {
        let decoded = Decoder::new(&old).unwrap().decode(&[4, 0, 2, 8, 5]);
        assert_eq!(decoded.unwrap(), r#"{"n1":5}"#);
        assert_eq!(
            descriptor_of(&old).message_type[0].nested_type[1].name(),
            "N1"
        );
    }
}

#[test]
fn a_schema_that_cannot_be_printed_is_compared_by_its_tokens() {
    let content = |rest: &str| {
        let schema = proto(&format!("int32 a = 1 [(unknown) = {rest}"));
        super::identify(&schema, Normalization::Off)
            .unwrap()
            .content
    };
    assert_eq!(content("1]; // it's\n"), content("1 /* b */ ] ;"));
    assert_ne!(
        content("1]; //\n bool b = 2;"),
        content("1]; // bool b = 2;\n")
    );
    assert_ne!(content("'// a'];"), content("'//  a'];"));
}

#[test]
fn fields_may_differ_only_in_case_and_underscores() {
    let fields = "bool deleted = 1; string __deleted = 2 [(confluent.field_meta).tags = 'x']; optional int32 id = 3; \
        map<string, int32> _id = 4 [json_name = 'a.b']; reserved '__op', 'op';";
    let schema = proto(fields);
    let text = stored(&schema, false);
    assert!(
        text.contains("  string __deleted = 2 [(confluent.field_meta)")
            && text.contains("reserved \"__op\";"),
        "{text}"
    );
    assert_eq!(stored(&as_descriptor(&schema), false), text);
    let message = &descriptor_of(&schema).message_type[0];
    assert_eq!(
        [
            message.field[1].name(),
            message.field[1].json_name(),
            message.oneof_decl[0].name()
        ],
        ["__deleted", "Deleted", "X_id"]
    );
    let json = r#"{"deleted":true,"__deleted":"no","id":1,"_id":{"k":2}}"#;
    let body = Encoder::new(&schema, None)
        .unwrap()
        .encode(json.as_bytes())
        .unwrap();
    assert_eq!(Decoder::new(&schema).unwrap().decode(&body).unwrap(), json);
    assert!(
        backward(&schema, &proto(&fields.replace("string __", "int32 __")))[0]
            .starts_with("FIELD_SCALAR_KIND_CHANGED at M.__deleted:")
    );
}

#[test]
fn a_schema_that_only_confluent_links_has_a_flaw_and_can_be_compared_and_imported() {
    for part in [
        "int32 a_b = 2; int32 aB = 3;",
        "string s = 2 [(validate.rules).string.min_len = 1];",
        "enum F { UNKNOWN = 0; } enum G { UNKNOWN = 0; } G g = 2;",
        "enum F { ONE = 1; FIRST = 1; }",
        "reserved 1;",
    ] {
        let with = |of: &str| proto(&format!("{of} n = 1; {part}"));
        let old = with("int32");
        assert!(
            Worker::in_process()
                .print(&old, false)
                .unwrap()
                .flaw
                .is_some(),
            "{part}"
        );
        assert!(backward(&old, &with("int64")).is_empty(), "{part}");
        assert_eq!(backward(&old, &with("string")).len(), 1, "{part}");
        let json = Decoder::new(&old).unwrap().decode(&[0, 8, 5]).unwrap();
        assert!(json.starts_with(r#"{"n":5"#) && json.is_ascii(), "{json}");
        let importing = "syntax = 'proto3'; import 'm.proto'; message Outer { M m = 1; }";
        stored(
            &with_imports(Format::Protobuf, importing, &[("m.proto", &old.text)]),
            false,
        );
    }
}
