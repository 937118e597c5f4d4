//! The `status` command: a human-readable summary of a running host.

use axum::http::Method;
use crdt_host::health::one_line;
use serde_json::Value;

use super::settings::Settings;
use super::{megabytes, pluralize, print, remote};

/// Prints the state of the host. Fails if the host is not ready.
pub(crate) fn show(settings: &Settings) -> Result<(), String> {
    let status = remote::request_json(settings, Method::GET, "/status", remote::QUICK_TIMEOUT)?;
    let is_ready = status["ready"].as_bool().ok_or("the response is not from crdt-host; check --url")?;
    let field = |name: &str| cell(&status[name]);
    let count = |name: &str, noun| pluralize(status[name].as_u64().unwrap_or(0), noun);
    let file = status["store_file_bytes"].as_u64().map_or("-".to_owned(), megabytes);
    let summary = [
        [
            "host".to_owned(),
            format!("{}, version {}, links on {}", field("name"), field("version"), field("address")),
        ],
        ["state".to_owned(), if is_ready { "ready" } else { "not ready" }.to_owned() + &progress(&status)],
        ["data".to_owned(), field("state").replace('_', " ")],
        ["documents".to_owned(), format!("{}, in a file of {file}", field("documents"))],
        [
            "followers".to_owned(),
            format!("{}, {}", count("pages", "page"), count("event_streams", "event stream")),
        ],
        [
            "conflicts".to_owned(),
            format!(
                "{} open, {} seen since the start; only overwritten values count",
                cell(&status["conflicts"]["open"]),
                cell(&status["conflicts"]["total"])
            ),
        ],
    ];
    let members = member_rows(&status);
    let mut problems: Vec<String> = list(&status["reasons"]).iter().map(reason).collect();
    problems.extend(
        members
            .iter()
            .filter(|row| row[1] == "missing")
            .map(|row| format!("warning: no host reaches {}", row[0])),
    );
    let unnamed_peers = members.iter().filter(|row| row[0] == "-" && row[5] != "-");
    problems.extend(
        unnamed_peers.map(|row| format!("warning: the peer at {} is not connected: {}", row[2], row[5])),
    );
    problems.extend(list(&status["blocking_members"]).iter().map(blocking_member));
    if problems.is_empty() {
        problems.push("no problems".to_owned());
    }
    print(&format!("{}\n{}\n{}\n", table(&summary), table(&members), problems.join("\n")))?;
    if is_ready { Ok(()) } else { Err("the host is not ready".to_owned()) }
}

/// Returns the progress of a join or a catch-up, as the end of a line.
fn progress(status: &Value) -> String {
    match (status["documents_missing"].as_u64(), status["documents_expected"].as_u64()) {
        (Some(missing @ 1..), Some(expected)) => {
            format!(", received {} of {}", expected.saturating_sub(missing), pluralize(expected, "document"))
        }
        _ => String::new(),
    }
}

fn reason(reason: &Value) -> String {
    let kind = if reason["blocks"] == true { "error" } else { "warning" };
    format!("{kind} {}: {}", cell(&reason["name"]), cell(&reason["text"]))
}

fn blocking_member(member: &Value) -> String {
    let blocked: Vec<String> = list(&member["blocks"]).iter().map(cell).collect();
    let [name, state, help] = ["name", "state", "help"].map(|field| cell(&member[field]));
    format!("warning: {name} {state}, and blocks {}; {help}", blocked.join(", "))
}

/// Returns the header row, a row for each member, and one for each linked or configured peer that is not a member.
fn member_rows(status: &Value) -> Vec<[String; 6]> {
    let peers = list(&status["peers"]);
    let members = list(&status["members"]);
    let mut rows =
        vec![["MEMBER", "STATE", "ADDRESS", "DOCUMENTS BEHIND", "LAG", "LAST ERROR"].map(str::to_owned)];
    for member in members {
        let peer = peers.iter().filter(|peer| is_same_host(member, peer));
        let peer = peer.max_by_key(|peer| (peer["linked"] == true, peer["name"].is_string()));
        let peer = peer.unwrap_or(&Value::Null);
        let states = [
            (list(&status["revoked"]).contains(&member["name"]), "revoked"),
            (peer["linked"] == true, "linked"),
            (peer["state"] == "cut", "cut"),
            (member["missed"] == true, "missing"),
        ];
        let state =
            states.into_iter().find_map(|(applies, state)| applies.then_some(state)).unwrap_or("no link");
        let address = if peer["address"].is_null() { &member["addresses"][0] } else { &peer["address"] };
        rows.push(row(&member["name"], state, address, peer));
    }
    for peer in peers {
        let is_wanted = peer["linked"] == true || peer["configured"].is_string() && peer["state"] != "own";
        if is_wanted && !members.iter().any(|member| is_same_host(member, peer)) {
            let state = if peer["linked"] == true { "linked" } else { "no link" };
            rows.push(row(&peer["name"], state, &peer["configured"], peer));
        }
    }
    rows
}

/// Matches a member to a peer by name. A configured peer has no name until it responds, so it matches by address.
fn is_same_host(member: &Value, peer: &Value) -> bool {
    if member["name"] == peer["name"] {
        return true;
    }
    peer["name"].is_null() && list(&member["addresses"]).contains(&peer["configured"])
}

fn row(name: &Value, state: &str, address: &Value, peer: &Value) -> [String; 6] {
    let lag = peer["lag_seconds"].as_f64().map_or("-".to_owned(), |seconds| format!("{seconds:.0} s"));
    let error = if state == "linked" { &Value::Null } else { &peer["last_error"] };
    [cell(name), state.to_owned(), cell(address), cell(&peer["lag_documents"]), lag, cell(error)]
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => one_line(text),
        other => one_line(&other.to_string()),
    }
}

fn table<const N: usize>(rows: &[[String; N]]) -> String {
    let widths: [usize; N] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let mut text = String::new();
    for row in rows {
        let cells: Vec<String> =
            row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        text += cells.join("  ").trim_end();
        text.push('\n');
    }
    text
}
