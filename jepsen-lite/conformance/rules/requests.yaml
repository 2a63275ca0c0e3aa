# The call `request`, which reaches any route, and the API's JSON in a txn.

- rule: request refuses a header or a parameter without a value
  differs: go-request
  steps:
    - {proxy: [{do: count}], as: requests}
    - each: {missing: [null, !undefined "", ""]}
      all:
        - each: {name: [If-Match, If-None-Match, Trivet-Guard, Trivet-Owner]}
          request: [DELETE, /v1/kv/$id]
          with: {headers: {$name: $missing}}
          refused: &omit ^$name is .*omit it
        - {each: {name: [min, max]}, request: [POST, /v1/kv/$id], with: {query: {add: 1, $name: $missing}}, refused: *omit}
        - {each: {name: [prefix, end]}, request: [DELETE, /v1/kv], with: {query: {start: $id, $name: $missing}}, refused: *omit}
        - {each: {name: [start]}, request: [DELETE, /v1/kv], with: {query: {start: $missing, end: $id}}, refused: *omit}
    - {requests.count: [], returns: 0}

- rule: a caller's documents, the null bounds of a read and empty operands are left alone
  differs: go-request
  steps:
    - {put: [$id, &document {if: null, min: "", then: [{op: delete, end: null}]}]}
    - {request: [PUT, /v1/kv/$id], with: {body: *document}}
    - {enqueue: [$id, *document]}
    - txn: []
      with:
        if: [{key: $id, target: field, field: "", op: "!=", json: null}, {key: $id, target: value, op: "!=", value: ""}]
        then: [{op: put, key: $id, json: *document, ttl: null}, {op: range, start: $id, end: null, limit: 1}]
      returns: {succeeded: true, results: [{}, {items: [{json: !exactly {if: null, min: "", then: [{op: delete, end: null}]}}]}]}
    - {txn: [], with: {if: [], then: [{op: delete, start: $id, end: $id~}]}, returns: {succeeded: true}}

- rule: a delete without an end needs all
  differs: go-request
  steps:
    # No other rule has a key after this one.
    - {put: [&last "\U0010ffff$id", 1]}
    - {txn: [], with: {then: [{op: delete, start: *last}]}, fails: bad_request}
    - {txn: [], with: {then: [{op: delete, start: *last, end: "", all: true}]}}
    - {get: [*last], returns: null}

- rule: request must be told to repeat a route that takes no identity
  differs: go-request
  steps:
    - {each: {path: [batch, free, cluster/transfer, cluster/members/none/promote]}, request: [POST, /v1/$path], refused: repeatable}
    - with: {body: {ops: [{op: add, key: $id, delta: 1}]}}
      all:
        - {request: [POST, /v1/batch], with: {repeatable: true}}
        - {request: [POST, /v1/batch], with: {headers: {Idempotency-Key: $id}}}
      returns: {results: !length [1]}

- rule: after a lost response, any refusal of a write without an identity has an unknown outcome
  differs: go-request
  steps:
    - {proxy: [{match: $id, do: cut, times: 1}]}
    - {proxy: [{match: $id, do: respond, status: 404, body: {code: not_found, status: 404, outcome: not_applied}}]}
    - {request: [DELETE, /v1/queues/$id/jobs/1], with: {repeatable: true}, fails: {code: not_found, outcome: unknown}}
