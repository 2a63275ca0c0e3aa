# Which cluster a client uses, and which endpoints it accepts.

- rule: a client uses the cluster of its first endpoint
  steps:
    - {endpoint: [$member], as: first}
    - {endpoint: [$other], as: second}
    - each: {i: !range [1, 6]}
      all:
        - {second.proxy: [{match: $id/$i/, do: count}], as: misplaced}
        - {open: [$first, $second], as: new}
        - {new.get: [$id/$i/0]}
        - {value: [$maybe_passed_over], as: slow}
        - {each: {n: !range [1, 3]}, new.put: [$id/$i/$n, 1]}
        - {when: {slow: false}, misplaced.count: [], returns: 0}

- rule: nothing is sent elsewhere while the first endpoint has time to respond
  steps:
    - {endpoint: [$member], as: first}
    - {endpoint: [$other], as: second}
    - {first.proxy: [{do: hold}], as: held}
    - {second.proxy: [{do: count}], as: elsewhere}
    - {open: [$first, $second], as: new}
    - {new.put: [$id, 1], background: write}
    - {held.count: [], returns: !above 0, until: true}
    - {each: {i: !range [1, 20]}, http: [GET, /v1/status]}
    - {elsewhere.count: [], as: meanwhile}
    - {held.end: []}
    - {write.wait: []}
    - {when: {maybe_passed_over: false}, value: [$meanwhile], returns: 0}

- rule: a first endpoint that fails is passed over
  steps:
    - each: {fault: [{do: hold}, {do: cut}, {do: respond, status: 502, body: Bad Gateway}]}
      all:
        - {endpoint: [$member], as: first}
        - {endpoint: [$member], as: second}
        - {first.proxy: [$fault]}
        - {first.proxy: [{match: $id, do: count}], as: calls}
        - {open: [$first, $second], as: new}
        - {each: {i: !range [1, 3]}, new.add: [$id, 1]}
        # A proxy that responds may be refusing only the probes.
        - {when: {fault: {do: !match hold|cut}}, calls.count: [], returns: 0}
    - {get: [$id], returns: {value: 9}}

- rule: a client that starts before its cluster waits for it
  steps:
    - {endpoint: [$member], as: first}
    - {endpoint: [$member], as: second}
    - {first.proxy: [{do: cut}], as: down}
    - {second.proxy: [{do: cut}]}
    - {open: [$first, $second], as: new}
    - {new.put: [$id, 1], background: write}
    - {down.count: [], returns: !above 1, until: true}
    - {down.end: []}
    - {write.wait: []}

- rule: a client does not fail over to another cluster
  steps:
    - {endpoint: [$member], as: first}
    - {endpoint: [$other], as: second}
    - {second.proxy: [{match: /v1/, do: count}], as: misplaced}
    - {open: [$first, $second], as: new}
    - {new.put: [$id, 1]}
    - {value: [$maybe_passed_over], as: slow}
    - when: {slow: false}
      all:
        - {first.proxy: [{do: cut}]}
        - {new.get: [$id], with: {timeout: 1}, fails: {message: !match wrong_cluster}, until: true}
        - {new.put: [$id, 2], with: {timeout: 1}, fails: {outcome: !match .}}
        - {misplaced.count: [], returns: 0}
        - {second.lead_to: [$member]}
        - {new.put: [$id, 3]}

- rule: clients with the same endpoints spread their reads
  steps:
    - {endpoint: [$member], as: first}
    - {endpoint: [$member], as: second}
    - {first.proxy: [{match: $id, do: count}], as: at_first}
    - {second.proxy: [{match: $id, do: count}], as: at_second}
    - each: {i: !range [1, 24]}
      all:
        - {open: [$first, $second], as: new}
        - {new.get: [$id]}
        - {new.get: [$id]}
    - {all: [{at_first.count: []}, {at_second.count: []}], returns: !above 0}

- rule: an endpoint that turns out to lead to another cluster gets no further call
  steps:
    - {endpoint: [$member], as: only}
    - {open: [$only], as: new}
    - {new.put: [$id, 1]}
    - {only.lead_to: [$other]}
    - {new.get: [$id], with: {timeout: 1}, fails: {message: !match wrong_cluster}, until: true}
    - {only.proxy: [{match: $id/later, do: count}], as: misplaced}
    - {new.put: [$id/later, 1], with: {timeout: 1}, fails: {}}
    - {misplaced.count: [], returns: 0}
    - {only.lead_to: [$member]}
    - {new.get: [$id], returns: {value: 1}}

- rule: a client works behind proxies that answer its probes themselves
  steps:
    - each: {status: [200, 404, 503]}
      all:
        - {endpoint: [$member], as: first}
        - {endpoint: [$member], as: second}
        - {first.proxy: [{match: /readyz, do: respond, status: $status}]}
        - {second.proxy: [{match: /readyz, do: respond, status: $status}]}
        - {open: [$first, $second], as: one}
        - {open: [$second, $first], as: another}
        - {all: [{one.add: [$id, 1]}, {another.add: [$id, 1]}]}
    - {get: [$id], returns: {value: 6}}

- rule: a client returns to its cluster behind a proxy that answers its probes itself
  steps:
    - {endpoint: [$member], as: only}
    - {only.proxy: [{match: /readyz, do: respond, status: 200}]}
    - {open: [$only], as: new}
    - {new.put: [$id, 1]}
    - {only.lead_to: [$other]}
    - {new.get: [$id], with: {timeout: 1}, fails: {message: !match wrong_cluster}, until: true}
    - {only.proxy: [{match: $id/later, do: count}], as: misplaced}
    - {new.put: [$id/later, 1], with: {timeout: 1, idempotency_key: $id}, fails: {}}
    - {misplaced.count: [], returns: 0}
    - {only.lead_to: [$member]}
    - {new.get: [$id], returns: {value: 1}}

- rule: running clients follow a recovery
  member: []
  steps:
    - {endpoint: [$member], as: first}
    - {endpoint: [$member], as: second}
    - {open: [$first, $second], as: several}
    - {add: [$id, 1]}
    - {several.add: [$id, 1]}
    - {http: [GET, /v1/status], as: before}
    - {recover: []}
    - {add: [$id, 1], returns: {value: 3}}
    - {several.add: [$id, 1], returns: {value: 4}}
    # A member of the former cluster returns.
    - proxy: [{do: respond, status: 403, headers: {Trivet-Cluster: $before.cluster}, body: &denied {code: forbidden, status: 403, outcome: not_applied}}]
    - {get: [$id], with: {timeout: 1}, fails: {message: !match wrong_cluster}, until: true}

- rule: of two clusters with a common ancestor, a client follows only the later one
  steps:
    - proxy: [{do: respond, status: 403, body: *denied, headers: {Trivet-Cluster: b, Trivet-Recovered-From: a, Trivet-Revision: "1800000000000002"}}]
      as: sibling
    - {get: [$id], fails: forbidden}
    - {sibling.end: []}
    - each:
        next:
          - {ancestors: a, revision: "1800000000000001", message: !match wrong_cluster}
          - {ancestors: z, revision: "1800000000000003", message: !match wrong_cluster}
          - {ancestors: "z, a", revision: "1800000000000003", message: !match forbidden}
      all:
        - proxy: [{do: respond, status: 403, body: *denied, headers: {Trivet-Cluster: c, Trivet-Recovered-From: $next.ancestors, Trivet-Revision: $next.revision}}]
          as: sibling
        - {get: [$id], with: {timeout: 0.5}, fails: {message: $next.message}, until: true}
        - {sibling.end: []}

- rule: an endpoint whose path has a route is refused
  steps:
    - each: {path: [/v1/kv, /v1/kv/, /v1/kv/app, /proxy/v1/locks/v1]}
      open: [$member$path]
      refused: is a route

- rule: an endpoint may have the path prefix of a proxy
  steps:
    - {endpoint: [$member], as: front}
    - each: {path: [/trivet, /api/v1/trivet, /v1/kvstore, /kv]}
      all:
        - {front.proxy: [{match: ^\w+ $path/v1/(kv|batch), do: respond, status: 403, body: *denied}]}
        - {front.url: [], as: url}
        - {open: [$url$path], as: new}
        - {new.get: [$id], fails: forbidden}

- rule: an API token is sent over plain HTTP only if the endpoint says so
  steps:
    - {endpoint: [$member], as: front}
    - {front.address: [], as: address}
    - {front.proxy: [{do: respond, status: 403, body: *denied}]}
    - each:
        case:
          - {scheme: "", token: tv1.withheld, sent: 0}
          - {scheme: "http://", token: tv1.explicit, sent: !above 0}
          - {scheme: "", token: for-a-proxy, sent: !above 0}
      all:
        - {front.proxy: [{match: Bearer $case.token, do: count}], as: exposed}
        - {open: [$case.scheme$address], with: {token: $case.token}, as: new}
        - {new.get: [$id], fails: forbidden}
        - {exposed.count: [], returns: $case.sent}

- rule: a body that is too large is not applied
  steps:
    # A member responds without reading the body, which the proxy would hide.
    - {open: [$member], as: direct}
    - each: {bytes: [12000000, 17000000]}
      direct.put: [$id, !repeat [x, $bytes]]
      fails: too_large
    - {proxy: [{match: $id, do: count}], as: sent}
    - {txn: [], with: {then: [{op: put, key: $id, json: !repeat [x, 17000000]}]}, fails: too_large}
    - {sent.count: [], returns: 0}
