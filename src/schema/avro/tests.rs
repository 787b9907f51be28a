use apache_avro::reader::datum::GenericDatumReader;
use serde_json::{Value, json};

use crate::limits::{AVRO_VALUE_DEPTH, COMPARISON_DEPTH, RECORD_JSON_BYTES};
use crate::tests::{
    Dice, assert_invalid, assert_rules, backward, for_similar_pairs, stored, with_imports,
};
use crate::{
    Decoder, Direction, Encoder, Format, Normalization, Policy, Schema, SchemaError, Worker,
};

/// Single quotes stand for double quotes. A text that starts with `{'name'` lists the fields of the record `R`.
fn avro(text: &str) -> Schema {
    let is_fields = text.is_empty() || text.starts_with("{'name'");
    let text = if is_fields {
        format!("{{'type':'record','name':'R','fields':[{text}]}}")
    } else {
        text.to_owned()
    };
    Schema::new(Format::Avro, text.replace('\'', "\""))
}

#[test]
fn equal_schemas_get_the_same_text() {
    assert_eq!(stored(&avro("{ 'type': 'string' }"), false), r#""string""#);
    let short = "{'type':'record','name':'A','namespace':'x','fields':[{'name':'b','type':{'type':'fixed','name':'B','size':1}},\
        {'name':'c','type':'B'},{'name':'d','type':'double','default':1.0}]}";
    let long = "{'fields':[{'type':{'size':1,'namespace':'x','name':'x.B','type':'fixed'},'name':'b','order':'ascending'},\
        {'name':'c','type':{'type':'x.B'},'aliases':[]},{'name':'d','type':{'type':'double'},'default':1}],'name':'x.A','type':'record'}";
    assert_eq!(stored(&avro(long), false), avro(short).text);
}

#[test]
fn an_alias_may_be_the_name_of_another_field() {
    let (a, b) = (
        "{'name':'a','type':'int','aliases':['b']}",
        "{'name':'b','type':'int'}",
    );
    for fields in [format!("{a},{b}"), format!("{b},{a}")] {
        assert_eq!(stored(&avro(&fields), false), avro(&fields).text);
    }
}

#[test]
fn an_infinite_number_and_the_string_for_it_stay_apart_in_a_union() {
    for (union, number) in [
        ("['string','double']", "double"),
        ("['float','string']", "float"),
    ] {
        let schema = avro(union);
        let (encoder, decoder) = (
            Encoder::new(&schema, None).unwrap(),
            Decoder::new(&schema).unwrap(),
        );
        for json in [
            r#""Infinity""#,
            &format!(r#"{{"{number}":"Infinity"}}"#),
            "1.5",
        ] {
            assert_eq!(
                decoder
                    .decode(&encoder.encode(json.as_bytes()).unwrap())
                    .unwrap(),
                json
            );
        }
    }
}

#[test]
fn comments_are_dropped_except_inside_strings() {
    let plain = avro(r"{'type':'int','a':'\' // é\\','b':'/* c */'}");
    let commented = format!("/*/ \" é\n*/ // [\n{} // end", plain.text);
    assert_eq!(
        stored(&Schema::new(Format::Avro, commented), false),
        plain.text
    );
    assert_invalid(&avro("/* \n */ 'int' /* open"), "line 2");
}

#[test]
fn docs_defaults_and_properties_keep_their_order_until_normalized() {
    let schema = avro(
        "{'name':'a','type':{'type':'long','z':{'y':1.10,'x':2},'logicalType':'timestamp-millis'},'doc':'é','default':9007199254740993,\
        'order':'ignore','aliases':['c','b'],'p':null}",
    );
    assert_eq!(stored(&schema, false), schema.text);
    let normalized = stored(&schema, true).replace('"', "'");
    assert!(
        normalized
            .contains("{'type':'long','logicalType':'timestamp-millis','z':{'x':2,'y':1.10}}"),
        "{normalized}"
    );
    assert!(normalized.contains("['b','c']"), "{normalized}");
}

#[test]
fn a_type_without_a_namespace_keeps_its_meaning_inside_one() {
    let schema = avro(
        "{'type':'record','name':'A','namespace':'my-app.x','fields':[{'name':'b','type':{'type':'fixed','name':'B','namespace':'','size':1}},\
        {'name':'c','type':'B'},{'name':'d','type':{'type':'fixed','name':'B','size':2}},{'name':'e','type':'.B'}]}",
    );
    assert_eq!(stored(&schema, false), schema.text);
}

#[test]
fn the_precision_of_a_decimal_may_grow() {
    for of in ["'type':'bytes'", "'type':'fixed','name':'F','size':8"] {
        let [narrow, wide] = [10, 12].map(|digits| {
            avro(&format!(
                "{{{of},'logicalType':'decimal','precision':{digits},'scale':2}}"
            ))
        });
        let messages =
            Worker::in_process().incompatibilities(&wide, &narrow, Direction::Full, Policy::Strict);
        assert_eq!(messages, Ok(Vec::new()));
        assert!(backward(&wide, &narrow)[0].starts_with("DECIMAL_MISMATCH"));
    }
}

#[test]
fn a_referenced_type_is_written_out_at_its_first_use() {
    let kind = r#"{"type":"enum","name":"Kind","namespace":"","symbols":["A"],"z":1,"a":2}"#;
    let zip = r#"{"type":"fixed","name":"geo.Zip","size":5,"aliases":["Code"]}"#;
    let record = |name: &str, [a, b, c]: [&str; 3]| {
        let fields = format!(
            r#"{{"name":"a","type":{a}}},{{"name":"b","type":{{"type":"map","values":{b}}}}},{{"name":"c","type":["null",{c}]}}"#
        );
        format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
    };
    let address = |zip, kind| record("geo.Address", [zip, kind, r#""Address""#]);
    let order = |zip, address: &str| record("shop.Order", [zip, address, r#""geo.Address""#]);
    let referring = with_imports(
        Format::Avro,
        &order(r#""geo.Zip""#, r#""geo.Address""#),
        &[("Kind", kind), ("geo.Address", &address(zip, r#""Kind""#))],
    );
    let whole = Schema::new(Format::Avro, order(zip, &address(r#""geo.Zip""#, kind)));
    let worker = Worker::in_process();
    assert_eq!(worker.resolved(&referring).unwrap(), stored(&whole, false));
    assert_eq!(
        worker
            .identify(&referring, Normalization::ByClient)
            .unwrap()
            .content(),
        stored(&whole, true)
    );
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    for (text, reason) in [
        ("{", "invalid JSON"),
        ("7", "not an Avro type"),
        ("'Missing'", "\"Missing\" is not defined"),
        ("['int','int']", "nion"),
        ("[['int']]", "nion"),
        ("{'type':'array'}", "no \"items\""),
        ("{'type':'fixed','name':'F','size':-1}", "size"),
        ("{'type':'enum','name':'1E','symbols':['A']}", "1E"),
        ("{'type':'enum','name':'E','symbols':['A','A']}", "uplicate"),
        (
            "{'type':'enum','name':'E','symbols':['A'],'default':'B'}",
            "default",
        ),
        ("{'name':'a-b','type':'int'}", "a-b"),
        (
            "{'name':'a','type':'int'},{'name':'a','type':'int'}",
            "uplicate",
        ),
        (
            "{'name':'a','type':'int','default':'x'}",
            "the default of R.a is invalid",
        ),
        (
            "{'name':'a','type':{'type':'record','name':'R','fields':[]}}",
            "already defined",
        ),
    ] {
        assert_invalid(&avro(text), reason);
    }
}

#[test]
fn an_old_schema_may_have_an_invalid_default() {
    assert!(
        backward(
            &avro("{'name':'a','type':'string','default':null}"),
            &avro("{'name':'a','type':'string'}")
        )
        .is_empty()
    );
}

#[test]
fn references_stay_names_and_are_compared() {
    let schema = |of: &str| {
        let money = format!(
            r#"{{"type":"record","name":"x.Money","fields":[{{"name":"cents","type":"{of}"}}]}}"#
        );
        with_imports(
            Format::Avro,
            r#"["null","x.Money"]"#,
            &[("x.Money", &money)],
        )
    };
    assert_eq!(stored(&schema("int"), false), r#"["null","x.Money"]"#);
    assert!(backward(&schema("int"), &schema("long")).is_empty());
    assert!(
        backward(&schema("long"), &schema("int"))[0].starts_with("TYPE_MISMATCH at Money.cents")
    );
}

#[test]
fn the_rules_are_those_of_schema_resolution() {
    let list =
        |of: &str| format!("{{'name':'v','type':'{of}'}},{{'name':'next','type':['null','R']}}");
    let symbols = |rest: &str| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let decimal = |scale: u8| {
        format!("{{'type':'bytes','logicalType':'decimal','precision':9,'scale':{scale}}}")
    };
    assert_rules(
        avro,
        &[
            ("'int'", "'double'", ""),
            ("'string'", "'bytes'", ""),
            ("'double'", "'float'", "TYPE_MISMATCH"),
            (
                "'long'",
                "{'type':'long','logicalType':'timestamp-millis'}",
                "",
            ),
            (&decimal(2), &decimal(3), "DECIMAL_MISMATCH"),
            ("'int'", "['null','long']", ""),
            ("['int','long']", "'long'", ""),
            ("['null','int']", "'int'", "TYPE_MISMATCH"),
            ("['null','int']", "['string','int']", "MISSING_UNION_BRANCH"),
            ("", "{'name':'a','type':['null','int'],'default':null}", ""),
            (
                "",
                "{'name':'a','type':['null','int']}",
                "READER_FIELD_MISSING_DEFAULT_VALUE at R.a:",
            ),
            ("{'name':'a','type':'int'}", "", ""),
            (
                "{'name':'a','type':'int'}",
                "{'name':'b','type':'int','aliases':['a']}",
                "",
            ),
            (
                "{'name':'a','type':'int','aliases':['b']}",
                "{'name':'b','type':'int'}",
                "READER_FIELD_MISSING",
            ),
            (
                "{'name':'a','type':{'type':'map','values':'long'}}",
                "{'name':'a','type':{'type':'map','values':'int'}}",
                "TYPE_MISMATCH at R.a{}:",
            ),
            (
                "",
                "{'type':'record','name':'S','fields':[]}",
                "NAME_MISMATCH",
            ),
            (
                "",
                "{'type':'record','name':'S','aliases':['R'],'fields':[]}",
                "",
            ),
            (
                "",
                "['null',{'type':'record','name':'x.R','fields':[]}]",
                "",
            ),
            (&list("int"), &list("long"), ""),
            (&list("long"), &list("int"), "TYPE_MISMATCH at R.v:"),
            (&symbols("['A']"), &symbols("['B','A']"), ""),
            (
                &symbols("['A','B']"),
                &symbols("['A']"),
                "MISSING_ENUM_SYMBOLS",
            ),
            (&symbols("['A','B']"), &symbols("['A'],'default':'A'"), ""),
            (
                "{'type':'fixed','name':'F','size':1}",
                "{'type':'fixed','name':'F','size':2}",
                "FIXED_SIZE_MISMATCH",
            ),
            (
                "{'name':'a','type':{'type':'fixed','name':'F','size':1}},{'name':'b','type':'F'}",
                "{'name':'b','type':{'type':'fixed','name':'F','size':1}},{'name':'a','type':'F'}",
                "",
            ),
        ],
    );
}

/// Each record has two fields of the record before it, so a value of the last has 2 to the power of `length` leaves.
fn doubling_chain(length: usize, leaf: &str) -> Schema {
    let record = |index: usize| {
        let of = if index == 0 {
            leaf.to_owned()
        } else {
            format!("R{}", index - 1)
        };
        format!(
            "{{'type':'record','name':'R{index}','fields':[{{'name':'a','type':'{of}'}},{{'name':'b','type':'{of}'}}]}}"
        )
    };
    let records = Vec::from_iter((0..length).map(record)).join(",");
    let import = format!("[{records}]").replace('\'', "\"");
    with_imports(
        Format::Avro,
        &format!("\"R{}\"", length - 1),
        &[("chain", &import)],
    )
}

#[test]
fn a_chain_of_types_takes_linear_time_and_a_limited_stack() {
    assert!(backward(&doubling_chain(200, "int"), &doubling_chain(200, "long")).is_empty());
    let [old, new] = ["int", "long"].map(|leaf| doubling_chain(600, leaf));
    let refused =
        Worker::in_process().incompatibilities(&new, &old, Direction::Full, Policy::Strict);
    assert_eq!(refused, Err(COMPARISON_DEPTH.exceeded()));
}

#[test]
fn a_small_record_cannot_claim_unlimited_memory() {
    let decode = |text: &str, body: &[u8]| Decoder::new(&avro(text)).unwrap().decode(body);
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    assert_eq!(
        decode("{'type':'array','items':'null'}", &huge),
        Err(RECORD_JSON_BYTES.exceeded())
    );
    assert_eq!(
        decode("'string'", &huge),
        Err(SchemaError::bad_record("the record ends too early"))
    );
    assert_eq!(
        decode("{'name':'a','type':'R'}", &[]),
        Err(AVRO_VALUE_DEPTH.exceeded())
    );
    let endless = Worker::in_process().print(&avro("{'name':'a','type':'R','default':{}}"), false);
    assert_eq!(endless, Err(AVRO_VALUE_DEPTH.exceeded()));
}

const EVERY_TYPE: &str = "{'name':'l','type':'long'},{'name':'f','type':'float'},{'name':'d','type':['null','float','double']},\
    {'name':'b','type':'bytes'},{'name':'m','type':{'type':'map','values':{'type':'array','items':'boolean'}}},\
    {'name':'price','type':{'type':'bytes','logicalType':'decimal','precision':5,'scale':2},'default':'d'},\
    {'name':'u','type':['null','string',{'type':'enum','name':'x.E','symbols':['A']}],'default':null}";

#[test]
fn json_survives_a_round_trip_and_a_union_is_wrapped_only_if_ambiguous() {
    let schema = avro(EVERY_TYPE);
    let round_trip = |json: &str| {
        let body = Encoder::new(&schema, None)
            .unwrap()
            .encode(json.as_bytes())
            .unwrap();
        Decoder::new(&schema).unwrap().decode(&body).unwrap()
    };
    let json = r#"{"l":-9223372036854775808,"f":"NaN","d":0.30000000000000004,"b":"\u00ffa","m":{"z":[true],"{":[]},"price":"-1.50","u":{"x.E":"A"}}"#;
    assert_eq!(round_trip(json), json);
    assert_eq!(
        round_trip(r#"{"m":{},"l":1,"f":0.1,"d":{"float":2},"b":""}"#),
        r#"{"l":1,"f":0.1,"d":2.0,"b":"","m":{},"price":"1.00","u":null}"#
    );
}

#[test]
fn a_value_that_does_not_fit_names_its_field() {
    let encoder = Encoder::new(
        &avro("{'name':'a','type':'int'},{'name':'next','type':['null','R'],'default':null}"),
        None,
    )
    .unwrap();
    for (json, reason) in [
        (
            r#"{"a":2147483648}"#,
            "at a: expected int, found 2147483648",
        ),
        (
            r#"{"a":1,"next":{}}"#,
            "at next.a: the field is missing, and has no default",
        ),
        (
            r#"{"a":1,"next":"x"}"#,
            "at next: expected null or R, found \"x\"",
        ),
        (r#"{"a":1,"b":1}"#, "R has no field \"b\""),
    ] {
        assert_eq!(
            encoder.encode(json.as_bytes()),
            Err(SchemaError::bad_record(reason))
        );
    }
}

#[test]
fn a_record_of_only_bytes_has_no_length() {
    assert_eq!(
        Encoder::new(&avro("'bytes'"), None)
            .unwrap()
            .encode(b"\"ab\"")
            .unwrap(),
        b"ab"
    );
    assert_eq!(
        Decoder::new(&avro("'bytes'"))
            .unwrap()
            .decode(b"ab")
            .unwrap(),
        "\"ab\""
    );
}

proptest::proptest! {
    #[test]
    fn any_bytes_decode_to_valid_json_or_an_error(bodies in proptest::collection::vec(proptest::collection::vec(0..5_u8, 0..24), 20)) {
        static DECODER: std::sync::LazyLock<Decoder> = std::sync::LazyLock::new(|| Decoder::new(&avro(EVERY_TYPE)).unwrap());
        for json in bodies.iter().filter_map(|body| DECODER.decode(body).ok()) {
            assert!(serde_json::from_str::<Value>(&json).is_ok(), "{json}");
        }
    }
}

/// A type and values that together use each of its symbols and branches.
pub(crate) fn random_type(dice: Dice, place: &str) -> (Value, Vec<Value>) {
    let inner = |segment: &str| random_type(dice, &format!("{place}_{segment}"));
    let kind = match place.matches('_').count() {
        0 => 0,
        1 | 2 => dice.roll(place, 9),
        _ => 4 + dice.roll(place, 5),
    };
    match kind {
        0 => {
            let (mut fields, mut records) = (Vec::new(), vec![json!({}); 3]);
            for name in ["a", "b", "c"]
                .into_iter()
                .filter(|name| dice.roll(&format!("{place}{name}?"), 4) > 0)
            {
                let (of, values) = inner(name);
                let has_default = dice.roll(&format!("{place}{name}="), 2) == 0 && of.is_string();
                fields.push(if has_default {
                    json!({"name": name, "type": of, "default": values[0]})
                } else {
                    json!({"name": name, "type": of})
                });
                records
                    .iter_mut()
                    .zip(values.iter().cycle())
                    .for_each(|(record, value)| record[name] = value.clone());
            }
            (
                json!({"type": "record", "name": place, "fields": fields}),
                records,
            )
        }
        1 => {
            let (items, values) = inner("i");
            (
                json!({"type": "array", "items": items}),
                vec![json!(values)],
            )
        }
        2 => {
            let (of, values) = inner("v");
            (
                json!({"type": "map", "values": of}),
                values.iter().map(|value| json!({"k": value})).collect(),
            )
        }
        3 => match inner("u") {
            (Value::Array(branches), values) => (json!(branches), values),
            (of, values) if dice.roll(&format!("{place}?"), 3) == 0 => (json!([of]), values),
            (of, values) => (json!(["null", of]), [vec![Value::Null], values].concat()),
        },
        4 => {
            let symbols = &["A", "B", "C"][dice.roll(&format!("{place}<"), 3)..];
            let mut of = json!({"type": "enum", "name": place, "symbols": symbols});
            if dice.roll(&format!("{place}="), 2) == 0 {
                of["default"] = json!("C");
            }
            (of, symbols.iter().map(|symbol| json!(symbol)).collect())
        }
        _ => {
            let name = dice.pick(
                &format!("{place}:"),
                &[
                    "int", "long", "float", "double", "string", "bytes", "boolean",
                ],
            );
            let value = match name {
                "int" => json!(-7),
                "long" => json!(1_i64 << 40),
                "float" | "double" => json!(0.5),
                "boolean" => json!(true),
                _ => json!("text"),
            };
            (json!(name), vec![value])
        }
    }
}

/// The reader is `apache-avro`, which shares no code with our encoder and our rules.
#[test]
fn old_data_is_readable_with_every_schema_that_is_backward_compatible() {
    for_similar_pairs(400, |old, new| {
        let ((old, values), (new, _)) = (random_type(old, "R"), random_type(new, "R"));
        let [old, new] = [old, new].map(|of| Schema::new(Format::Avro, of.to_string()));
        if old == new || !backward(&old, &new).is_empty() {
            return false;
        }
        let [writer, reader] = [&old, &new]
            .map(|schema| apache_avro::Schema::parse_str(&stored(schema, true)).unwrap());
        let reader = GenericDatumReader::builder(&writer)
            .reader_schema(&reader)
            .build()
            .unwrap();
        let encoder = Encoder::new(&old, None).unwrap();
        for value in values {
            let body = encoder.encode(value.to_string().as_bytes()).unwrap();
            let mut rest = body.as_slice();
            let read = reader.read_value(&mut rest);
            assert!(
                read.is_ok() && rest.is_empty(),
                "{value} from {} to {}: {read:?}",
                old.text,
                new.text
            );
        }
        true
    });
}
