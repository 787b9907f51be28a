use std::io::ErrorKind;
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::limits::COMPARISON_DEPTH;
use crate::tests::{
    Dice, assert_invalid, assert_rules, backward, for_similar_pairs, stored, with_imports,
};
use crate::{Decoder, Direction, Encoder, Format, Policy, Schema, Worker};

/// Single quotes stand for double quotes, and the outer braces are added.
fn schema(keywords: &str) -> Schema {
    Schema::new(
        Format::Json,
        format!("{{{}}}", keywords.replace('\'', "\"")),
    )
}

fn accepts(schema: &Schema, json: &str) -> bool {
    Encoder::new(schema, None)
        .unwrap()
        .encode(json.as_bytes())
        .is_ok()
}

#[test]
fn keys_keep_their_order_until_normalized() {
    let loose =
        schema(" 'type' : 'number',\n 'x-own': {'b': 1.10, 'a': '\\u00e9'}, 'maximum': 1e400 ");
    assert_eq!(
        stored(&loose, false),
        schema("'type':'number','x-own':{'b':1.10,'a':'é'},'maximum':1e400").text
    );
    assert_eq!(
        stored(&loose, true),
        schema("'maximum':1e400,'type':'number','x-own':{'a':'é','b':1.10}").text
    );
}

#[test]
fn the_draft_is_7_unless_the_schema_names_another() {
    assert_invalid(
        &schema("'minimum':1,'exclusiveMinimum':true"),
        "#/exclusiveMinimum",
    );
    assert!(!accepts(
        &schema(
            "'$schema':'http://json-schema.org/draft-04/schema#','minimum':1,'exclusiveMinimum':true"
        ),
        "1"
    ));
    for draft in [
        "draft-04",
        "draft-06",
        "draft-07",
        "draft/2019-09",
        "draft/2020-12",
    ] {
        stored(
            &schema(&format!(
                "'$schema':'https://json-schema.org/{draft}/schema','type':'object'"
            )),
            false,
        );
    }
    assert!(!accepts(
        &schema("'$schema':'https://json-schema.org/draft/2020-12/schema','prefixItems':[false]"),
        "[1]"
    ));
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    assert_invalid(&schema("'type':'text'"), "at #/type");
    assert_invalid(
        &schema("'properties':{'a':{'$ref':'#/definitions/b'}}"),
        "\"#/definitions/b\" at #/properties/a",
    );
    assert_invalid(&schema("'pattern':'(a'"), "unclosed group");
    assert_invalid(&Schema::new(Format::Json, "7"), "want boolean or object");
}

#[test]
fn draft_4_may_have_an_empty_list_of_required_properties() {
    let empty = schema("'$schema':'http://json-schema.org/draft-04/schema#','required':[]");
    assert_eq!(stored(&empty, false), empty.text);
    assert!(accepts(&empty, "{}"));
}

#[test]
fn a_pattern_that_rust_lacks_is_stored_and_not_enforced() {
    let lookahead = schema(
        "'pattern':'^(?=a)[\\\\w-.]+$','patternProperties':{'(?!x)':{}},'additionalProperties':false",
    );
    assert_eq!(stored(&lookahead, false), lookahead.text);
    assert!(accepts(&lookahead, "\"b\"") && accepts(&lookahead, r#"{"y":1}"#));
    assert!(!accepts(&schema("'pattern':'^\\\\d+$'"), "\"b\""));
}

#[test]
fn neither_a_url_nor_a_file_is_opened() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "{}").unwrap();
    let path = file.path().display();
    for url in [
        format!("http://{}/a.json", listener.local_addr().unwrap()),
        format!("file://{path}"),
        path.to_string(),
    ] {
        assert_invalid(&schema(&format!("'$ref':'{url}'")), "never opened");
        stored(&schema(&format!("'$schema':'{url}'")), false);
        let dynamic = schema(&format!(
            "'$schema':'https://json-schema.org/draft/2020-12/schema','$id':'file:///','$dynamicRef':'{url}'"
        ));
        assert!(
            Encoder::new(&dynamic, None)
                .is_err_and(|error| error.to_string().contains("never opened"))
        );
    }
    assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn a_reference_is_found_by_its_name_its_url_or_its_id() {
    for (reference, name) in [
        ("money.json#/definitions/a%20b", "money.json"),
        ("money.json#cents", "https://shop.example/money.json"),
        ("urn:shop:money#/definitions/a b", "anything"),
    ] {
        let order = |of: &str| {
            let money = schema(&format!(
                "'$id':'urn:shop:money','definitions':{{'a b':{{'$id':'#cents','type':'{of}'}}}}"
            ));
            let order = schema(&format!(
                "'$id':'https://shop.example/order.json','properties':{{'sum':{{'$ref':'{reference}'}}}}"
            ));
            with_imports(Format::Json, &order.text, &[(name, &money.text)])
        };
        stored(&order("integer"), false);
        assert!(
            accepts(&order("integer"), r#"{"sum":1}"#)
                && !accepts(&order("integer"), r#"{"sum":0.5}"#)
        );
        assert!(backward(&order("integer"), &order("number")).is_empty());
        assert!(
            backward(&order("number"), &order("integer"))[0]
                .starts_with("TYPE_NARROWED at #/properties/sum:")
        );
    }
}

#[test]
fn a_record_is_validated_only_when_it_is_written() {
    let schema = schema("'properties':{'a':{'type':'integer'}}");
    let refused = Encoder::new(&schema, None)
        .unwrap()
        .encode(br#"{"a":"x"}"#)
        .unwrap_err();
    assert_eq!(refused.to_string(), "at #/a: want integer, but got string");
    assert_eq!(
        Decoder::new(&schema)
            .unwrap()
            .decode(b"{\"b\": 1.0,\n\"a\": \"x\"}")
            .unwrap(),
        r#"{"b":1.0,"a":"x"}"#
    );
}

#[test]
fn a_decimal_multiple_is_accepted_despite_binary_rounding() {
    let overlapping = schema("'oneOf':[{'multipleOf':0.01},{'multipleOf':0.01,'minimum':0}]");
    assert!(accepts(&overlapping, "-19.99") && !accepts(&overlapping, "19.99"));
    let cents = "{'type':'number','multipleOf':0.01,'maximum':100}";
    for price in [
        cents.to_owned(),
        format!("{{'oneOf':[{{'type':'null'}},{cents}]}}"),
    ] {
        let schema = schema(&format!(
            "'properties':{{'a':{price},'b':{{'type':'null'}}}}"
        ));
        for (json, expected) in [
            (r#"{"a":19.99}"#, true),
            (r#"{"a":-0.07}"#, true),
            (r#"{"a":19.995}"#, false),
            (r#"{"a":119.99}"#, false),
            (r#"{"a":19.99,"b":1}"#, false),
        ] {
            assert_eq!(accepts(&schema, json), expected, "{json} with {price}");
        }
    }
}

#[test]
fn a_member_that_leaves_a_subschema_becomes_unevaluated() {
    let closed = |keywords: &str| {
        schema(&format!(
            "'$schema':'https://json-schema.org/draft/2020-12/schema','unevaluatedProperties':false,'unevaluatedItems':false,{keywords}"
        ))
    };
    let both = "'allOf':[{'properties':{'a':{},'b':{}}}]";
    let removed = "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL at #/properties/b:";
    assert_rules(
        closed,
        &[
            (both, "'allOf':[{'properties':{'a':{}}}]", removed),
            (both, "'allOf':[{'patternProperties':{'^[ab]':{}}}]", ""),
            (both, "'allOf':[{'additionalProperties':true}]", ""),
            (
                "'allOf':[{'prefixItems':[{}]}]",
                "'allOf':[{'items':{}}]",
                "",
            ),
            (
                both,
                "'allOf':[{'properties':{'a':{}}},{'properties':{'b':{}}}]",
                "",
            ),
            (
                "'$ref':'#/$defs/x','$defs':{'x':{'properties':{'b':{}}}}",
                "'title':''",
                removed,
            ),
            (
                "'allOf':[{'prefixItems':[{},{}]}]",
                "'allOf':[{'prefixItems':[{}]}]",
                "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL at #/items/1:",
            ),
        ],
    );
}

#[test]
fn scalars_may_only_loosen() {
    assert_rules(
        schema,
        &[
            (
                "'type':'integer'",
                "'type':['number','null'],'title':'x'",
                "",
            ),
            ("'type':'number'", "'type':'integer'", "TYPE_NARROWED at #:"),
            ("'type':'string'", "'type':'integer'", "TYPE_CHANGED"),
            (
                "'type':'string','maxLength':3,'minLength':2,'pattern':'a'",
                "'type':'string','maxLength':4,'minimum':9",
                "",
            ),
            ("'maxLength':3", "'maxLength':2", "MAX_LENGTH_DECREASED"),
            ("", "'minLength':1", "MIN_LENGTH_ADDED"),
            ("'pattern':'a'", "'pattern':'b'", "PATTERN_CHANGED"),
            (
                "'exclusiveMaximum':5,'minimum':0",
                "'maximum':5,'exclusiveMinimum':-1",
                "",
            ),
            ("'maximum':5", "'exclusiveMaximum':5", "MAXIMUM_DECREASED"),
            (
                "'minimum':9007199254740992",
                "'minimum':9007199254740993",
                "MINIMUM_INCREASED",
            ),
            ("'multipleOf':0.3", "'multipleOf':0.1", ""),
            ("'multipleOf':2", "'multipleOf':4", "MULTIPLE_OF_CHANGED"),
            ("'const':1", "'enum':[1.0,2],'type':'integer'", ""),
            ("'enum':['a','b']", "'enum':['a']", "ENUM_ARRAY_NARROWED"),
            ("'type':'string'", "'enum':['a']", "ENUM_ADDED"),
        ],
    );
}

const OPEN_ONE: &str = "'properties':{'a':{'type':'string'}}";
const OPEN_TWO: &str = "'properties':{'a':{'type':'string'},'b':{'type':'string'}}";
const CLOSED_ONE: &str = "'properties':{'a':{'type':'string'}},'additionalProperties':false";
const CLOSED_TWO: &str =
    "'properties':{'a':{'type':'string'},'b':{'type':'string'}},'additionalProperties':false";

#[test]
fn an_undeclared_property_or_item_has_the_schema_of_the_rest() {
    assert_rules(
        schema,
        &[
            (
                OPEN_ONE,
                OPEN_TWO,
                "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL at #/properties/b:",
            ),
            (OPEN_TWO, OPEN_ONE, ""),
            (CLOSED_ONE, CLOSED_TWO, ""),
            (
                CLOSED_TWO,
                CLOSED_ONE,
                "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL at #/properties/b:",
            ),
            (CLOSED_ONE, OPEN_TWO, ""),
            (OPEN_ONE, CLOSED_ONE, "ADDITIONAL_PROPERTIES_REMOVED"),
            ("", "'properties':{'a':{'description':'anything'}}", ""),
            ("'patternProperties':{'^a':{'type':'string'}}", OPEN_ONE, ""),
            (
                "'additionalProperties':{'type':'null'}",
                OPEN_ONE,
                "TYPE_CHANGED at #/properties/a:",
            ),
            (CLOSED_TWO, "'additionalProperties':{'type':'string'}", ""),
            (
                "",
                "'required':['a']",
                "REQUIRED_ATTRIBUTE_ADDED at #/properties/a:",
            ),
            (
                "'required':['b']",
                "'required':['a'],'properties':{'a':{'default':1}}",
                "",
            ),
            (
                "'dependencies':{'a':['b','c']}",
                "'dependentRequired':{'a':['b']}",
                "",
            ),
            (
                "'dependencies':{'a':['b']}",
                "'dependencies':{'a':['b','c']}",
                "DEPENDENCY_ARRAY_EXTENDED",
            ),
            (
                "'items':{'type':'number'}",
                "'items':{'type':'integer'}",
                "TYPE_NARROWED at #/items:",
            ),
            (
                "'items':[{}]",
                "'items':[{},{'type':'null'}]",
                "ITEM_ADDED_TO_OPEN_CONTENT_MODEL at #/items/1:",
            ),
            (
                "'items':[{}],'additionalItems':false",
                "'prefixItems':[{},{'type':'null'}]",
                "",
            ),
            (
                "'prefixItems':[{},{}],'items':false",
                "'prefixItems':[{}],'items':false",
                "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
            ),
            ("", "'uniqueItems':true", "UNIQUE_ITEMS_ADDED"),
        ],
    );
}

#[test]
fn the_lenient_policy_permits_adding_and_removing_properties() {
    let check = |old, new| {
        Worker::in_process()
            .incompatibilities(&schema(new), &schema(old), Direction::Full, Policy::Lenient)
            .unwrap()
    };
    assert!(check(OPEN_ONE, OPEN_TWO).is_empty() && check(CLOSED_TWO, CLOSED_ONE).is_empty());
    assert!(!check(OPEN_ONE, "'properties':{'a':{'type':'null'}}").is_empty());
}

#[test]
fn unions_may_grow_and_intersections_may_shrink() {
    let tree = |of: &str| {
        format!(
            "'properties':{{'next':{{'anyOf':[{{'type':'null'}},{{'$ref':'#'}}]}},'v':{{'type':'{of}'}}}}"
        )
    };
    assert_rules(
        schema,
        &[
            (
                "'oneOf':[{'type':'null'},{'type':'integer'}]",
                "'oneOf':[{'type':'string'},{'type':'number'},{'type':'null'}]",
                "",
            ),
            (
                "'oneOf':[{'type':'null'},{'type':'string'}]",
                "'oneOf':[{'type':'null'}]",
                "SUM_TYPE_NARROWED",
            ),
            (
                "'oneOf':[{'type':'null'},{'type':'string'}]",
                "'anyOf':[{'type':'string'},{'type':'null'}]",
                "",
            ),
            (
                "'anyOf':[{'minimum':1},{'maximum':5}]",
                "'oneOf':[{'minimum':1},{'maximum':5}]",
                "COMBINED_TYPE_CHANGED",
            ),
            (
                "'oneOf':[{'anyOf':[{'type':'integer'},{'type':'null'}]},{'type':'object'}]",
                "'oneOf':[{'type':'object'},{'anyOf':[{'type':'number'},{'type':'null'}]},{'type':'array'}]",
                "",
            ),
            (
                "'anyOf':[{'type':'string'},{'type':'null'}]",
                "'oneOf':[{'anyOf':[{'type':'string'},{'type':'null'}]},{'type':'object'}]",
                "",
            ),
            (
                "'oneOf':[{'const':{'title':'a'}}]",
                "'oneOf':[{'const':{'title':'b'}}]",
                "ENUM_ARRAY_NARROWED",
            ),
            (
                "'anyOf':[{'properties':{'title':{'type':'null'}}}]",
                "'anyOf':[{'properties':{'title':{'type':'string'}}}]",
                "TYPE_CHANGED",
            ),
            (
                "'type':'string'",
                "'oneOf':[{'type':'null'},{'type':'string'}]",
                "",
            ),
            (
                "'type':['null','string']",
                "'oneOf':[{'type':'null'},{'type':'string'}]",
                "",
            ),
            (
                "'oneOf':[{'type':'null'},{'type':'string'}]",
                "'type':['null','string']",
                "",
            ),
            (
                "'oneOf':[{'type':'null'},{'type':'string'}]",
                "'oneOf':[{'type':'null'},{'type':'string','maxLength':1}]",
                "MAX_LENGTH_ADDED",
            ),
            (
                "'anyOf':[{'allOf':[{'minimum':1},{'maximum':5}]}]",
                "'anyOf':[{'allOf':[{'maximum':5},{'minimum':0}]}]",
                "",
            ),
            (
                "'allOf':[{'minimum':1},{'maximum':5}]",
                "'allOf':[{'maximum':6}]",
                "",
            ),
            (
                "'allOf':[{'maximum':5}]",
                "'allOf':[{'maximum':5},{'minimum':1}]",
                "MINIMUM_ADDED",
            ),
            ("'not':{'type':'number'}", "'not':{'type':'integer'}", ""),
            (
                "'not':{'type':'integer'}",
                "'not':{'type':'number'}",
                "NOT_TYPE_EXTENDED",
            ),
            (
                "'if':{'const':1},'then':{'maximum':1}",
                "'if':{'const':1},'then':{'maximum':2}",
                "",
            ),
            ("", "'if':{'const':1},'then':false", "CONDITION_CHANGED"),
            (&tree("integer"), &tree("number"), ""),
            (
                &tree("number"),
                &tree("integer"),
                "TYPE_NARROWED at #/properties/next/properties/v:",
            ),
            ("'$ref':'#'", "'$ref':'#','title':'x'", ""),
        ],
    );
}

#[test]
fn shared_definitions_are_compared_once_and_an_endless_union_is_refused() {
    let doubling = |leaf: &str| {
        let level = |index: usize| {
            format!(
                "'d{index}':{{'properties':{{'a':{{'$ref':'#/$defs/d{0}'}},'b':{{'$ref':'#/$defs/d{0}'}}}}}}",
                index + 1
            )
        };
        schema(&format!(
            "'$ref':'#/$defs/d0','$defs':{{{},'d80':{{'type':'{leaf}'}}}}",
            Vec::from_iter((0..80).map(level)).join(",")
        ))
    };
    assert!(backward(&doubling("integer"), &doubling("number")).is_empty());
    assert!(!backward(&doubling("number"), &doubling("integer")).is_empty());
    let refused = Worker::in_process().incompatibilities(
        &schema("'anyOf':[{'$ref':'#'}]"),
        &schema("'type':'null'"),
        Direction::Full,
        Policy::Strict,
    );
    assert_eq!(refused, Err(COMPARISON_DEPTH.exceeded()));
}

/// Has no `oneOf` and no `default`, for which the rules deliberately accept more than validation does.
fn random_schema(dice: Dice, place: &str) -> Value {
    let inner = |segment: &str| random_schema(dice, &format!("{place}/{segment}"));
    let number = |name: &str| dice.roll(&format!("{place}{name}"), 3);
    let depth = place.matches('/').count();
    match dice.roll(place, if depth < 2 { 12 } else { 6 }) {
        0 => json!(number("b") > 0),
        1 => {
            json!({"type": dice.pick(&format!("{place}t"), &["integer", "number", "string", "null"])})
        }
        2 => {
            json!({"type": ["integer", "string"], "maximum": number("x"), "minLength": number("l")})
        }
        3 => json!({"exclusiveMinimum": number("n"), "multipleOf": 1 + number("m")}),
        4 => json!({"enum": [null, number("e")]}),
        5 => json!({}),
        6 => json!({"anyOf": [inner("0"), inner("1")]}),
        7 => json!({"allOf": [inner("0"), inner("1")]}),
        8 => json!({"not": inner("n")}),
        9 => json!({"items": [inner("0")], "additionalItems": inner("r"), "maxItems": number("i")}),
        _ => json!({
            "properties": {dice.pick(&format!("{place}p"), &["a", "b"]): inner("p")},
            "additionalProperties": inner("r"),
            "required": &["a", "b"][number("q")..],
        }),
    }
}

#[test]
fn old_data_is_valid_for_every_schema_that_is_backward_compatible() {
    let scalars = [
        "null", "0", "1", "2", "3", "1.5", "\"\"", "\"a\"", "\"ab\"", "[]", "{}",
    ];
    let shapes = [
        "$",
        "[$]",
        "[1,$]",
        r#"{"a":$}"#,
        r#"{"b":$}"#,
        r#"{"a":$,"b":$}"#,
        r#"{"b":1,"c":$}"#,
        r#"{"a":[$],"b":{"b":$}}"#,
    ];
    let values: Vec<String> = shapes
        .iter()
        .flat_map(|shape| scalars.map(|scalar| shape.replace('$', scalar)))
        .collect();
    for_similar_pairs(400, |old, new| {
        let [old, new] =
            [old, new].map(|dice| Schema::new(Format::Json, random_schema(dice, "").to_string()));
        let retitled = Schema::new(
            Format::Json,
            format!(r#"{{"title":"x","allOf":[{}]}}"#, old.text),
        );
        assert_eq!(backward(&old, &retitled), [""; 0], "{}", old.text);
        if old == new || !backward(&old, &new).is_empty() {
            return false;
        }
        let [writer, reader] = [&old, &new].map(|schema| Encoder::new(schema, None).unwrap());
        for value in values
            .iter()
            .filter(|value| writer.encode(value.as_bytes()).is_ok())
        {
            assert!(
                reader.encode(value.as_bytes()).is_ok(),
                "{value} from {} to {}",
                old.text,
                new.text
            );
        }
        true
    });
}

#[test]
fn an_any_of_cannot_become_a_one_of_whose_branches_overlap() {
    let numbers = "[{'type':'number'},{'type':'integer'}]";
    let any = format!("'anyOf':{numbers}");
    let inner = format!("[{{{any}}},{{'type':'integer'}}]");
    for branches in [numbers, "[{},{}]", &inner] {
        let messages = backward(&schema(&any), &schema(&format!("'oneOf':{branches}")));
        assert!(messages[0].starts_with("COMBINED_TYPE_CHANGED"));
    }
    let kept = "{'anyOf':[{'required':['a']},{'required':['b']}]},{'required':['c']}";
    let [old, new] =
        ["", "{'required':['d']},"].map(|more| schema(&format!("'oneOf':[{more}{kept}]")));
    assert_eq!(backward(&old, &new), [""; 0]);
}

#[test]
fn a_remote_ref_hides_no_violation_of_the_metaschema() {
    let both = schema("'type':'strng','items':{'$ref':'https://schemas.invalid/a'}");
    assert_invalid(&both, "#/type");
}
