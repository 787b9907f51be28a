//! The ACL APIs of a broker without an authorizer.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use crate::broker::{Broker, new_directory};

#[test]
fn every_acl_request_is_answered_security_disabled() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    let disabled = ResponseError::SecurityDisabled.code();
    for version in 1..=3 {
        let described = client.ask(version, &DescribeAclsRequest::default());
        assert_eq!(described.error_code, disabled);

        let request = CreateAclsRequest::default().with_creations(vec![Default::default(); 2]);
        let results = client.ask(version, &request).results;
        let codes: Vec<_> = results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [disabled; 2]);

        let request = DeleteAclsRequest::default().with_filters(vec![Default::default(); 3]);
        let results = client.ask(version, &request).filter_results;
        let codes: Vec<_> = results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [disabled; 3]);
    }
}
