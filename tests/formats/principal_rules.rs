//! `ssl.principal.mapping.rules` gives the name that Kafka's own `SslPrincipalMapper` gives, or is refused at start.
//!
//! Needs `CORELOG_KAFKA_LIBS` and Java, like `kafka_settings.rs`.

use corelog_base::config::UnsupportedText;
use corelog_io::random::test_seed;
use corelog_io::tls::PrincipalRules;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::kafka_settings::run_java;

/// Reads `[[rules, [subject, ...]], ...]`. For each entry it prints null if the rules are invalid, and otherwise an array with each subject's
/// name, null if no rule matches, or false for an exception. A name that has half of a surrogate pair counts as an exception.
const MAP_SUBJECTS: &str = r#"
import com.fasterxml.jackson.core.json.JsonWriteFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

class Main {
    public static void main(String[] arguments) throws Exception {
        var json = JsonMapper.builder().enable(JsonWriteFeature.ESCAPE_NON_ASCII).build();
        var encoder = java.nio.charset.StandardCharsets.UTF_8.newEncoder();
        for (var entry : json.readTree(new java.io.File(arguments[0]))) {
            SslPrincipalMapper mapper;
            try {
                mapper = SslPrincipalMapper.fromRules(entry.get(0).asText());
            } catch (RuntimeException invalid) {
                System.out.println("null");
                continue;
            }
            var names = new java.util.ArrayList<Object>();
            for (var subject : entry.get(1)) {
                try {
                    var name = mapper.getName(subject.asText());
                    names.add(encoder.canEncode(name) ? name : false);
                } catch (java.io.IOException noRule) {
                    names.add(null);
                } catch (RuntimeException failure) {
                    names.add(false);
                }
            }
            System.out.println(json.writeValueAsString(names));
        }
    }
}"#;

/// One value on each line.
const SUPPORTED_RULES: &str = r#"DEFAULT
RULE:^CN=([\w-.]+),.*$/$1/
RULE:^CN=([\w.-]+),.*$/$1/U
RULE:^CN=([\d-z]+|[\s-a]+|[+--]+|[a-c-e]+).*$/$1/
RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,DEFAULT
RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L, DEFAULT
RULE:^.*[Cc][Nn]=([a-zA-Z0-9-_.@]*).*$/$1/
RULE:^CN=([^,]*?),.*$/$1/ ,, DEFAULT ,
RULE:^CN=((?:\\,|[^,])+)(,.*)?$/$1/
RULE:^CN=([^,]+)(,|$).*/$1/
RULE:CN=(.*?)/$1/
RULE:CN=([^,]*).*?/<$1>/
RULE:(.*)/$1@example/
RULE:.*/everyone/
RULE:.*?/-/
RULE:^.*$//
RULE:CN=bob|CN=bob,.*/short/
RULE:(?i)^cn=([a-z]+),ou=(?-i:S)ales.*/$1/
RULE:(?i:cn=([^b]+)),.*/$1/
RULE:(?s)^CN=(.*),O=.*/$1/
RULE:^CN=(?<user>[^,]+)(?:,OU=(?<unit>[^,]+))?.*/${user}@${unit}/
RULE:^CN=[^,]+(?:,OU=([^,]+))*,O=.*/$1/
RULE:^CN=(\p{Alpha}+)\P{Alpha}.*/$1/
RULE:(?i)^CN=(\p{Lower}+)[\p{Punct}\h].*/$1/
RULE:^CN=([[:alpha:]]+).*/$1/
RULE:^CN=([^a-c[x-z]]+).*/$1/
RULE:^CN=([]a-z~~]+).*/$1/
RULE:^\QCN=kafka.example.com\E(.*)/node$1/
RULE:\ACN=(\S{1,5})\S*?,.*\z/$1/
RULE:^CN=(J\u00fcrgen|\x62ob|\x{1F600}).*\Z/$1/U
RULE:^CN=\\\<(.*)\\\>.*/$1/
RULE:^CN=(.*)\/(.*?),.*/$1\/$2/
RULE:^1\.2\.840\.113549\.1\.9\.1=#([0-9a-f]+),CN=([^,]+).*/$2/
RULE:^CN=([^,]+),.*/$0|$01|$10|\$1|\\$1|$4/
RULE:^CN=([^,]+),DC=(\w+),DC=(\w+)$/$1@$2.$3/L
RULE:^CN=([^,]*).*/$1/L
RULE:^CN=([^,]*).*/$1/U"#;

/// Kafka refuses some of these, throws for others once they match, and runs the rest.
const REFUSED_RULES: &str = r"RULE:^CN=(?!admin)(.*)/$1/
RULE:^CN=(.*+),.*/$1/
RULE:^CN=(?>a|ab)(.*)/$1/
RULE:^CN=(.)\1.*/$1/
RULE:.*\bCN=(.*)/$1/
RULE:^CN=(\p{L}+).*/$1/
RULE:^CN=([a-z&&[^b]]+).*/$1/
RULE:(?iu)^CN=(ü).*/$1/
RULE:(?U)^CN=(\w+).*/$1/
RULE:(?x)^CN= (.*)/$1/
RULE:(?m)^CN=(.*)$/$1/
RULE:^CN=(a*)*/$1/
RULE:(?:(C)N)*X|.*/$1/
RULE:(?:(\w)+[=,]?)+/$1/
RULE:^CN=(?P<user>.*)/$1/
RULE:^CN=(?<a_b>.*)/$1/
RULE:^CN=(.{,5})/$1/
RULE:^CN=([a-\w]*)/$1/
RULE:^CN=.*/$1/
RULE:^CN=(.*)/$2$3/
RULE:^CN=(.*)/\$2/
RULE:^CN=(.*)/${user}/
RULE:^CN=(.*)/$1$/
RULE:^CN=(.*)/$1/l
RULE:^CN=(.*)/$1
DEFAULT/L";

const SUBJECTS: &[&str] = &[
    "CN=bob,OU=Sales,O=Example",
    "CN=bob",
    "CN=Bob-1.x_y,OU=sales,OU=East,O=Example",
    "CN=Duke,OU=ServiceUsers,O=Org,C=US",
    "CN=Duke,OU=JavaSoft,O=Sun Microsystems,L=Santa Clara,ST=CA,C=US",
    "CN=kafka.example.com,O=Example",
    "CN=kafkaXexample.com,O=Example",
    "CN=svc@example.com,DC=Example,DC=com",
    r"CN=Smith\, John,OU=Sales,O=Example",
    r"CN=x\,CN\=admin,O=Example",
    r"CN=\<tag\>,O=Example",
    "CN=host/broker,O=Example",
    "CN=a+UID=7,O=Example",
    "CN=alpha:],O=Example",
    "CN=-,O=$1",
    "1.2.840.113549.1.9.1=#160361406a,CN=mail,O=Example",
    "OU=Sales,CN=late",
    "CN=Jürgen Groß,O=Example",
    "CN=İIıſ\u{212a}ǅ,O=Example",
    "CN=ΟΔΟΣ,O=Example",
    "CN=张伟\u{3000}٣,O=Example",
    "CN=😀,O=Example",
    "CN=a\nb,O=Example",
    "CN=a\rb,O=Example",
    "CN=a\u{85}b,O=Example",
    "CN=a\u{2028}b,O=Example",
    "CN=bob,O=Example\n",
    "",
];

const RANDOM_RULE_COUNT: usize = 1000;

fn pick<'a>(rng: &mut StdRng, words: &'a str) -> &'a str {
    let words: Vec<&str> = words.split(' ').collect();
    words[rng.random_range(0..words.len())]
}

fn picks(rng: &mut StdRng, words: &str, count_max: usize) -> String {
    let count = rng.random_range(0..=count_max);
    (0..count).map(|_| pick(rng, words)).collect()
}

/// Mostly valid, and over so few characters that random subjects often match.
fn random_pattern(rng: &mut StdRng, depth: usize) -> String {
    let mut pattern = String::new();
    for _ in 0..rng.random_range(1..=3) {
        pattern += &match rng.random_range(0..20) {
            0..6 if depth > 0 => {
                let start = pick(rng, "( ( ( (?: (?: (?i: (?s: (?<n>");
                format!("{start}{})", random_pattern(rng, depth - 1))
            }
            6..9 => {
                let members =
                    r"a b A - - - , . ^ ] & \w \W \d \S \- \x61 é [ab] [^a] \Qa-\E \P{Upper}";
                format!("[{}{}]", pick(rng, "a a ^"), picks(rng, members, 4))
            }
            9 => {
                pattern += pick(rng, r"^ $ \A \z \Z (?i) (?-i) (?s) \Q\E { ) [");
                continue;
            }
            _ => pick(rng, r"a a b . . . . , - A é ] \w \w \W \S \D \Qa\E \u0061").to_owned(),
        };
        if rng.random_bool(0.6) {
            pattern += pick(rng, "* * * + + ? ? *? +? ?? {2} {0,1} {1,2} {0,2}? {1,}");
        }
        if rng.random_bool(0.15) {
            pattern.push('|');
        }
    }
    pattern
}

fn random_case(rng: &mut StdRng) -> (String, Vec<String>) {
    let pattern = random_pattern(rng, 3);
    let (pattern, replacement) = match rng.random_range(0..4) {
        0 => (pattern, picks(rng, r"$0 $1 $2 $ \\ \$ 1 0 x ${n}", 4)),
        1 => (pattern, "<$0>".to_owned()),
        _ => {
            let group_count = pattern.matches('(').count() - pattern.matches("(?").count();
            let groups = (0..=group_count).map(|group| format!("<${group}>"));
            (pattern + pick(rng, ".* .*? $ a* |.*"), groups.collect())
        }
    };
    let end = pick(rng, "/ / / / / /L /U /,DEFAULT /,, /\n,RULE:.*/other/");
    let subjects = (0..12).map(|_| picks(rng, "a a a a a a b b b A , - 1 é \n \r 😀", 6));
    (
        format!("RULE:{pattern}/{replacement}{end}"),
        subjects.collect(),
    )
}

#[test]
fn a_rule_gives_the_name_that_kafka_gives_or_is_refused_at_start() {
    let rng = &mut StdRng::seed_from_u64(test_seed());
    let subjects = Vec::from_iter(SUBJECTS.iter().map(|&subject| subject.to_owned()));
    let cases: Vec<(String, Vec<String>)> = (SUPPORTED_RULES.lines())
        .map(|rules| (rules.to_owned(), subjects.clone()))
        .chain((0..RANDOM_RULE_COUNT).map(|_| random_case(rng)))
        .collect();
    let output = run_java(MAP_SUBJECTS, &json!(cases).to_string());
    assert_eq!(output.lines().count(), cases.len());
    let (mut differences, mut accepted_count, mut name_count) = (Vec::new(), 0, 0);
    for ((text, subjects), line) in cases.iter().zip(output.lines()) {
        let Ok(rules) = PrincipalRules::parse(text) else {
            continue;
        };
        accepted_count += 1;
        let Value::Array(names) = serde_json::from_str(line).unwrap() else {
            differences.push(format!("{text:?}: Kafka refuses the rules"));
            continue;
        };
        for (subject, of_kafka) in subjects.iter().zip(names) {
            match rules.apply(subject) {
                Ok(own) if json!(own) == of_kafka => name_count += usize::from(own.is_some()),
                Err(UnsupportedText::FinalLineBreak) if subject.ends_with(['\n', '\r']) => {}
                Err(UnsupportedText::SplitCharacter) if subject.contains('😀') => {}
                own => differences.push(format!(
                    "{text:?} on {subject:?}: {own:?}, Kafka {of_kafka}"
                )),
            }
        }
    }
    println!(
        "{accepted_count} of {} rules accepted, {name_count} equal names",
        cases.len()
    );
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(accepted_count > cases.len() / 3 && name_count > cases.len());
}

#[test]
fn common_rules_are_accepted_and_rules_without_an_exact_translation_are_refused() {
    for rules in SUPPORTED_RULES.lines() {
        assert_eq!(PrincipalRules::parse(rules).err(), None, "{rules}");
    }
    for rules in REFUSED_RULES.lines() {
        assert!(PrincipalRules::parse(rules).is_err(), "{rules}");
    }
    let rules = PrincipalRules::parse(r"RULE:^CN=([\w-.]+),.*$/$1/").unwrap();
    assert_eq!(rules.apply(SUBJECTS[0]), Ok(Some("bob".into())));
}
