//! Why a client is disconnected or moved. The log and the metrics use the same words.

use carillon_proto::labelled;

labelled! {
    /// Why the connection of a client has ended.
    CloseReason {
        ClientClosed "client_closed" "the client closed the connection, or sent QUIT"
        Abandoned "abandoned" "the client left while its commands waited for a node or the Redis; they are not sent again"
        HandedOver "handed_over" "the sidecar ends, and the client continues at the next one"
        Gap "gap" "the client has missed messages that no node can send again"
        NoNode "no_node" "no node has served the client for `--patience-s`, or for 30 s while `--to` has a mistake"
        ClosedByNode "closed_by_node" "a node closed the connection because of this client; its log says why"
        NotRestored "not_restored" "a node or the Redis rejected the client's login, database or subscriptions"
        RedisLost "redis_lost" "the client uses the Redis of `--keys-at`, which is unreachable or has closed the connection; or the subscriber may have missed messages of that Redis"
        ProtocolError "protocol_error" "the client sent data that is not RESP"
        SlowClient "slow_client" "the client was behind with reading when its connection to a node ended, and the history no longer has its messages"
        ClientSilent "client_silent" "the client's pod has acknowledged nothing for 8 s: its network is gone"
        MemoryBudget "memory_budget" "all clients together exceeded `--clients-bytes-max`, and this one needed the most in the pod that needed the most"
        TooManyClients "too_many_clients" "`--clients-max` or the limit on open files is reached, at the sidecar or at the nodes; with `--for-host`, the pod has as many clients as places are left"
    }
}

labelled! {
    /// Why a client has left its node.
    MoveCause {
        Drained "drained" "the node stops"
        Lost "lost" "the connection to the node has ended"
        Silent "silent" "the node is silent or receives nothing, and another one answers"
        Home "home" "another node is the home, where all sidecars meet"
        Gap "gap" "the node lacks messages that the client has missed"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_about_close_reasons_matches_their_table() {
        let rows =
            CloseReason::ALL.map(|reason| format!("| `{}` | {} |\n", reason.label(), reason.meaning()));
        let table = format!("| at a sidecar | meaning |\n|---|---|\n{}", rows.concat());
        carillon_pages::assert_section_is("docs/REFERENCE.md", "sidecar-close-reasons", &table);
    }
}
