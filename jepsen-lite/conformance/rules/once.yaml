# Requests that apply once. Every client stores the same record, so a retry may reach a service in another language.

- rule: a request applies once, in any client
  steps:
    - {open: [], as: other}
    - all:
        - {transaction: [], function: [{tx.add: [$id, 1]}, {return: {paid: 1}}]}
        - {other.transaction: [], function: [{throw: a repeated request has run its function}]}
      with: {once: &once {prefix: $id/requests/, key: a, request: pay 1}}
      returns: {paid: 1}
    - {transaction: [], with: {once: {prefix: $id/requests/, key: a, request: pay 2}}, function: [], fails: idempotency_key_reused}
    - {get: [$id], returns: {value: 1}}

- rule: a request whose function throws is not recorded, and one without a key is applied each time
  steps:
    - {transaction: [], with: {once: *once}, function: [{tx.add: [$id, 1]}, {throw: refused}], fails: thrown}
    - {each: {i: [1, 2]}, transaction: [], with: {once: {prefix: $id/requests/, key: ""}}, function: [{tx.add: [$id, 1]}]}
    - {list: [$id], returns: [{value: 2}]}

- rule: of two duplicates that have both read, one applies
  steps:
    - {open: [], as: other}
    - transaction: []
      with: {once: *once}
      function:
        - {other.transaction: [], with: {once: *once}, function: [{tx.add: [$id, 1]}, {return: inner}]}
        - {tx.add: [$id, 10]}
        - {return: outer}
      returns: inner
    - {get: [$id], returns: {value: 1}}

- rule: a record has the hash of its request and the result, and commits with the writes
  steps:
    - transaction: []
      with: {once: &cafe {prefix: $id/requests/, key: a, request: POST /café}}
      function: [{tx.put: [$id, 5]}, {return: {balance: 5}}]
    - {get: [$id], as: account}
    - get: [$id/requests/a]
      returns:
        value: !exactly {request: &hash d33188c61987ebcbcac85f403b827c5a78debe3e21bcc9f2e5d5c66678784829, result: {balance: 5}}
        mod_revision: $account.mod_revision

- rule: any record is replayed, and a value that is no record is refused
  steps:
    # Members return the last result as bytes, because it is nested too deeply for a document.
    - each: {result: [{note: <é>}, null, 0, [[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]}
      all:
        - {http: [PUT, /v1/kv/$id/requests/a, {request: *hash, result: $result}]}
        - {transaction: [], with: {once: *cafe}, function: &never [{throw: the function has run}], returns: $result}
    - each: {value: [null, 1, text, [], {request: *hash}, {result: 1}, {request: another, result: 1}, !bytes ff, !bytes ""]}
      all:
        - {put: [$id/requests/a, $value]}
        - {transaction: [], with: {once: *cafe}, function: *never, fails: idempotency_key_reused}

- rule: a record has its own TTL, which pauses
  steps:
    - {transaction: [], with: {once: {prefix: $id/, key: 10m0s}}, function: []}
    - {transaction: [], with: {once: {prefix: $id/, key: 1h0m0s, ttl: 3600}}, function: []}
    - each: {ttl: [10m0s, 1h0m0s]}
      all:
        - {http: [GET, "/v1/kv/$id/$ttl?values=json"], as: record}
        - {http: [GET, /v1/leases/$record.lease], returns: {ttl: $ttl, deadline: null}}

- rule: update_once shares its records with transactions, and takes a request as text or bytes
  differs: go-updates
  steps:
    - {update_once: [*cafe, [$id]], with: {ttl_if_new: 7200}, function: [{return: {values: [5], result: paid}}], returns: paid}
    - {open: [], as: other}
    - all:
        - {other.update_once: [{prefix: $id/requests/, key: a, request: !bytes 504f5354202f636166c3a9}, [$id]], function: *never}
        - {other.transaction: [], with: {once: *cafe}, function: *never}
      returns: paid
    - update_once: [{prefix: $id/requests/, key: a, request: another}, [$id]]
      function: *never
      fails: {code: idempotency_key_reused, problem: {status: 422}}
    - {get: [$id], returns: {value: 5, version: 1, remaining: !above 3600}, as: account}
    - {get: [$id/requests/a], returns: {mod_revision: $account.mod_revision, remaining: !between [1, 601]}}
    # A missing request is an empty one.
    - {put: [$id/requests/b, {request: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855, result: 7}]}
    - {update_once: [{prefix: $id/requests/, key: b}, [$id]], function: *never, returns: 7}

- rule: update_once applies one of two duplicates that write different keys
  differs: go-updates
  steps:
    - {open: [], as: other}
    - update_once: [*cafe, [$id/outer]]
      function:
        - {other.update_once: [*cafe, [$id/inner]], function: [{return: {values: [1], result: inner}}]}
        - {return: {values: [1], result: outer}}
      returns: inner
    - {get_many: [[$id/inner, $id/outer]], returns: [{value: 1}, null]}

- rule: update_once records a refusal that is returned, but not one that is thrown, and nothing without a key
  differs: go-updates
  steps:
    - {each: {key: [!undefined "", null, ""], i: [1, 2]}, update_once: [{prefix: $id/requests/, key: $key}, []], function: [{return: {values: [], result: $i}}], returns: $i}
    - {update_once: [*cafe, [$id]], function: [{throw: no funds}], fails: thrown}
    - {list: [$id], returns: []}
    - {update_once: [*cafe, [$id]], function: [{return: {values: [null], result: no funds}}], returns: no funds}
    - {update_once: [*cafe, [$id]], function: *never, returns: no funds}
    - {get: [$id], returns: null}

- rule: the further operations of update_once commit with its record, or not at all
  differs: go-updates
  steps:
    - {put: [$id, cart]}
    - each:
        bad:
          - {op: {op: add, key: $id/stock, delta: -1, min: 0}, code: out_of_bounds}
          - {op: {op: delete, prefix: $id/requests/}, code: duplicate_key}
      update_once: [*cafe, [$id]]
      function: [{return: {values: $tx.old, ops: [&delete {op: delete, key: $id}, &mail {op: enqueue, queue: $id, json: mail, delay: 1h}, $bad.op]}}]
      fails: $bad.code
    - {update_once: [*cafe, [$id]], function: [{return: {values: $tx.old, ops: *mail}}], refused: ops.*must be}
    - {list: [$id], returns: [{value: cart}]}
    - {open: [], as: other}
    - concurrently: true
      all:
        - {update_once: [*cafe, [$id]], function: &check-out [{return: {values: $tx.old, result: $tx.old.0, ops: [*delete, *mail]}}]}
        - {other.update_once: [*cafe, [$id]], function: *check-out}
      returns: cart
    - {get: [$id], returns: null}
    - {http: [GET, /v1/queues/$id], returns: {delayed: 1}}

- rule: update_once writes nothing after a mistake
  differs: go-updates
  steps:
    - {put: [$id, 1]}
    - each:
        bad:
          - {once: {prefix: "", key: a}, error: prefix}
          - {once: {prefix: null, key: ""}, error: prefix}
          - {once: {prefix: $id/, key: 0}, error: key must be}
          - {once: {prefix: $id/, key: !repeat [k, 5000]}, error: key}
          - {once: {prefix: $id/, key: a, request: {}}, error: request must be}
          - {once: {prefix: $id/, key: a, body: ""}, error: body}
      update_once: [$bad.once, [$id]]
      function: *never
      refused: $bad.error
    - {update_once: [*cafe, [$id, $id/requests/a]], function: *never, refused: record must not be among}
    - {update_once: [{prefix: $id/, key: a, ttl: 0}, [$id]], function: [{return: {values: [2]}}], fails: bad_request}
    - {each: {outcome: [null, [2], [[2], 1], {values: []}, {values: [null]}]}, update_once: [*cafe, [$id]], function: [{return: $outcome}], refused: must return}
    - {update_once: [*cafe, [$id]], function: [{return: {values: [2], result: .nan}}], refused: json}
    - {list: [$id], returns: [{value: 1}]}

- rule: update_once takes up to 511 keys
  differs: go-updates
  steps:
    - {update_once: [*cafe, !keys [$id/, 512]], function: *never, fails: too_large}
    - {update_once: [*cafe, !keys [$id/, 511]], function: [{return: {values: !range [1, 511], result: 7}}], returns: 7}
