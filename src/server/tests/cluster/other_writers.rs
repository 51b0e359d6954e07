//! Clients beside writers that use another node or another protocol.

use super::cluster::Cluster;
use esker_server::rpc::proto::PutRequest;
use esker_server::rpc::proto::esker_client::EskerClient;
use std::thread;
use tonic::transport::Endpoint;

#[test]
fn a_change_of_the_expiry_undoes_no_write_in_last_write_wins() {
    let cluster = Cluster::start_with(3, &["--conflicts=last_write_wins", "--durability=buffered"]);
    let [mut writer, mut expirer] = [0, 1].map(|node| cluster.nodes[node].connect().unwrap());
    let writes = thread::spawn(move || {
        for number in 0..300 {
            assert_eq!(writer.say(&format!("SET key {number}")).unwrap().text(), "OK");
            assert_eq!(writer.say("GET key").unwrap().text(), number.to_string());
        }
    });
    let lines = ["EXPIRE key 1000", "PERSIST key", "GETEX key EX 1000"];
    for line in lines.iter().cycle().take_while(|_| !writes.is_finished()) {
        expirer.say(line).unwrap();
    }
    writes.join().unwrap();
    assert_eq!(expirer.say("EXPIREAT key 9000000000").unwrap().text(), "1");
    assert_eq!(cluster.nodes[2].say("EXPIRETIME key").unwrap().text(), "9000000000");
}

#[tokio::test]
async fn a_write_through_grpc_is_announced() {
    let cluster = Cluster::start_with(1, &["--notify-keyspace-events=KA"]);
    let mut subscriber = cluster.nodes[0].connect().unwrap();
    subscriber.say("SUBSCRIBE __keyspace@0__:key").unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.nodes[0].settings.addresses.peer));
    let put = PutRequest { key: "key".into(), ttl_ms: Some(50), ..PutRequest::default() };
    EskerClient::new(endpoint.unwrap().connect().await.unwrap()).put(put).await.unwrap();
    for event in ["set", "expire", "expired"] {
        assert_eq!(subscriber.answer().unwrap().text(), format!("message __keyspace@0__:key {event}"));
    }
}
