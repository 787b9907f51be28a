//! No test here sends a request. `tests/cluster/test_msk.py` has the sources that need one.

use std::cell::Cell;
use std::fs;

use corelog_sasl::jaas;

use super::*;

const HOST: &str = "b-1.shop.abc123.c2.kafka.eu-west-1.amazonaws.com";

fn keys(key_id: &str, session_token: Option<&str>) -> Credential {
    Credential {
        access_key_id: key_id.to_owned(),
        secret_access_key: "se/cr+et".to_owned(),
        session_token: session_token.map(str::to_owned),
        expires_in: None,
    }
}

fn environment(variables: &[(&str, &str)]) -> Environment {
    let offline = [
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_ENDPOINT_URL", "no URL"),
    ];
    let all = offline.iter().chain(variables);
    Environment::new(all.map(|(name, value)| (name.to_string(), value.to_string())))
}

/// The region and the key id of a login, or its error.
fn identity(options: &str, variables: &[(&str, &str)], config: &str, host: &str) -> String {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".aws");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("config"), config).unwrap();
    let stored = "[shop]\naws_access_key_id = STORED # old\r\nAWS_SECRET_ACCESS_KEY=hunter2\n";
    fs::write(folder.join("credentials"), stored).unwrap();
    let variables = [variables, &[("HOME", home.path().to_str().unwrap())]].concat();
    let module = jaas::parse_config(&format!("M required {options};")).unwrap();
    match IamLogin::in_environment(Some(&module), environment(&variables)) {
        Err(error) => error.to_string(),
        Ok(login) => match login.identity(host) {
            Ok(found) => format!("{} {}", found.region, found.credentials.access_key_id),
            Err(error) => error.to_string(),
        },
    }
}

/// The expected values come from aws-msk-iam-sasl-signer-python 1.0.2 and its botocore.
#[test]
fn signatures_equal_those_of_the_aws_signer() {
    for (session_token, [of_message, of_token]) in [
        (
            None,
            [
                "887b54fbe3ee35eb5392aa8b8760822b8fcc9e8bea0b4aa0d86ed5e4c9c51587",
                "fc99314daabe82d5f124530e4fa3837e173875997e9a586ed2880a6c3b2543e4",
            ],
        ),
        (
            Some("to/k+en=="),
            [
                "70881f180094ba29ef8a1b7300111b65d8322dd3d8815e2a84e2080ba5f51542",
                "4e41ca2e77950d293d5fadc471ff351ac47401e3cfc24fe7fd0a8e1ad2e5704c",
            ],
        ),
    ] {
        let time = "2026-03-04T05:06:07Z".parse().unwrap();
        let identity = Identity {
            region: "eu-west-1".to_owned(),
            // They expire before the signature does.
            credentials: Credential {
                expires_in: "2026-03-04T05:06:09Z".parse().ok(),
                ..keys("AKIDEXAMPLE", session_token)
            },
            signer: RequestSigner::new(SERVICE, "eu-west-1").with_time(time),
            context: &environment(&[]).context,
        };
        let json = checked_json::value(&identity.message(HOST).unwrap()).unwrap();
        assert_eq!(json["x-amz-signature"], of_message);
        assert_eq!(json["x-amz-security-token"].as_str(), session_token);
        let url = URL_SAFE_NO_PAD
            .decode(identity.token().unwrap().expose())
            .unwrap();
        assert!(String::from_utf8(url).unwrap().contains(of_token));
    }
}

#[test]
fn the_region_comes_from_the_host_name_and_then_from_the_configuration() {
    for (host, region) in [
        (HOST, Some("eu-west-1")),
        (
            "b-1.us-east-2.x.kafka.ap-southeast-7.amazonaws.com",
            Some("ap-southeast-7"),
        ),
        (
            "boot-a.kafka-serverless.us-gov-west-1.amazonaws.com",
            Some("us-gov-west-1"),
        ),
        (
            "b-1.x.kafka.cn-northwest-1.amazonaws.com.cn",
            Some("cn-northwest-1"),
        ),
        ("kafka-eusc-de-east-1-a.example", Some("eusc-de-east-1")),
        ("my-kafka-1.dc-2.east-1", None),
        ("::1", None),
    ] {
        assert_eq!(region::in_host_name(host).as_deref(), region, "{host}");
    }
    let (profile, config) = ("awsProfileName=shop", "[profile shop]\nregion=sa-east-1");
    let variable = [("AWS_REGION", "us-east-2")];
    assert_eq!(
        identity(profile, &variable, config, HOST),
        "eu-west-1 STORED"
    );
    assert_eq!(
        identity(profile, &variable, config, "a"),
        "us-east-2 STORED"
    );
    assert_eq!(identity(profile, &[], config, "a"), "sa-east-1 STORED");
    assert!(identity(profile, &[], "", "a").contains("set AWS_REGION"));
}

#[test]
fn the_first_configured_source_decides_and_its_error_names_no_secret() {
    let config = r#"
[default]
aws_access_key_id=DEFAULT
aws_secret_access_key=hunter2
s3 =
  aws_access_key_id = NESTED
[profile shop]
aws_access_key_id=OVERRIDDEN
[profile  tool ] ; a comment
credential_process = echo '{"Version": 1, "AccessKeyId": "TOOL", "SecretAccessKey": "hunter2"}'
[profile broken]
credential_process = echo hunter2; exit 3
[profile plain]
region = us-east-1
[profile sso]
sso_session = company
[profile console]
login_session = a
[profile loop]
role_arn = a
source_profile = loop
[unprefixed]
aws_access_key_id=A
"#;
    let variables = [
        ("AWS_ACCESS_KEY_ID", "VARIABLE"),
        ("AWS_SECRET_ACCESS_KEY", "hunter2"),
    ];
    for (options, variables, expected) in [
        ("", &[][..], " DEFAULT"),
        ("", &variables, " VARIABLE"),
        ("", &variables[..1], "must both be set"),
        ("", &[("AWS_PROFILE", "shop")], " STORED"),
        (
            "",
            &[("AWS_PROFILE", "plain")],
            "found no AWS_ACCESS_KEY_ID",
        ),
        (
            "",
            &[("AWS_WEB_IDENTITY_TOKEN_FILE", "a")],
            "needs AWS_ROLE_ARN",
        ),
        (
            "awsProfileName=shop awsDebugCreds=true",
            &variables,
            " STORED",
        ),
        ("awsProfileName=tool", &[], " TOOL"),
        ("awsProfileName=broken", &variables, "exit status: 3"),
        ("awsProfileName=plain", &variables, "has no credentials"),
        (
            "awsProfileName=unprefixed",
            &variables,
            "no profile 'unprefixed'",
        ),
        ("awsProfileName=sso", &[], "SSO session not found"),
        ("awsProfileName=console", &[], "export-credentials"),
        ("", &[("AWS_PROFILE", "typo")], "no profile 'typo'"),
        ("", &[("AWS_CONFIG_FILE", "/")], "cannot read /"),
        ("awsProfileName=loop", &[], "cycle"),
        ("awsRoleARN=hunter2", &variables, "awsRoleARN is not one of"),
        ("awsRoleSecretAccessKey=hunter2", &[], "must both be set"),
        ("awsStsRegion=\"a.example/\"", &[], "is no AWS region"),
    ] {
        let found = identity(options, variables, config, HOST);
        assert!(
            found.contains(expected) && !found.contains("hunter2"),
            "{options}: {found}"
        );
    }
}

#[test]
fn credentials_are_renewed_at_half_their_lifetime_and_outlast_a_failed_renewal() {
    let (cache, now) = (Cache::default(), Cell::new(Timestamp::UNIX_EPOCH));
    for (second, issued, expected) in [
        (0, Some("first"), Some("first")),
        (49, Some("early"), Some("first")),
        (50, Some("second"), Some("second")),
        (149, None, Some("second")),
        (150, None, None),
        (151, Some("third"), Some("third")),
    ] {
        now.set(Timestamp::from_second(second).unwrap());
        let load = || {
            Ok(Credential {
                expires_in: reqsign_core::time::Timestamp::from_second(second + 100).ok(),
                ..keys(issued.ok_or("down")?, None)
            })
        };
        let found = cache.get(|| now.get(), load).ok();
        assert_eq!(found.map(|keys| keys.access_key_id).as_deref(), expected);
    }
}

#[test]
fn endpoints_follow_the_region_and_a_container_token_never_crosses_a_network_in_the_clear() {
    let unset = Environment::new(std::iter::empty());
    for (region, uses_fips, url) in [
        ("eu-west-1", false, None),
        (
            "us-east-2",
            true,
            Some("https://sts-fips.us-east-2.amazonaws.com"),
        ),
        ("us-gov-west-1", true, None),
        ("aws-global", false, Some("https://sts.amazonaws.com")),
    ] {
        assert_eq!(sts::Sts::new(&unset, region, uses_fips).url.as_deref(), url);
    }
    for (url, is_accepted) in [
        ("http://127.0.0.1:1/a", true),
        ("http://[::1]/a", true),
        ("https://agent.invalid/a", true),
        ("http://agent.invalid/a", false),
        ("http://127.0.0.1.invalid/a", false),
    ] {
        let environment = environment(&[("AWS_CONTAINER_CREDENTIALS_FULL_URI", url)]);
        let checked = machine_roles::container_url(&environment);
        assert_eq!(checked.is_ok(), is_accepted, "{url}");
    }
}
