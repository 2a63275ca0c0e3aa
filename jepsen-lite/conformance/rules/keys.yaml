- rule: any key and value stays intact
  steps:
    - each:
        key: [$id/., $id/.., $id/a/../b, $id//b/, "$id?b#c&d=e", "$id%2F +", "$id/é\n😀"]
      all:
        - {put: [$key, 1]}
        - {get: [$key], returns: {key: $key, value: 1}}
        - {list: [$key], returns: [{key: $key}]}
        - {delete: [$key], returns: true}
        - {get: [$key], returns: null}
        - {get_bytes: [$key], returns: null}
        - {delete: [$key], returns: false}
    - each:
        value:
          - null
          - false
          - 0
          - ""
          - "a\u2028\"\\"
          - {n: 18446744073709551617, m: [-9007199254740993, 9007199254740991, 0.12345678901234568], s: "12345678901234567890"}
          - [!repeat ['\"', 200000], 1152921504606846976]
          - !bytes ff00
          - !bytes 706c61696e
          - !bytes ""
      all:
        - {put: [$id, $value]}
        - {get: [$id], returns: {key: $id, value: $value}}
    - {put: [$id, !bytes 312e353020]}
    - {get_bytes: [$id], returns: !bytes 312e353020}

- rule: a key of dots is not a path
  member: []
  steps:
    - each: {key: [., ..]}
      all:
        - {put: [$key, 1]}
        - {get: [$key], returns: {key: $key, value: 1}}
        - {delete: [$key], returns: true}

- rule: a patch sets fields and removes those that are null
  steps:
    - {put: [$id, {a: 1, b: 2}]}
    - {patch: [$id, {b: null, c: 3}], returns: {version: 2}}
    - {get: [$id], returns: {value: !exactly {a: 1, c: 3}}}
    - {patch: [$id, {a: !undefined ""}], differs: no-undefined}
    - {get: [$id], returns: {value: !exactly {a: 1, c: 3}}}
    - {patch: [$id/missing, {a: 1}], fails: key_not_found}

- rule: a counter has 64 bits
  steps:
    - {add: [$id, 4611686018427387905], returns: {value: 4611686018427387905}}
    - {add: [$id, 0], returns: {value: 4611686018427387905}}
    - {add: [$id, 1], with: {max: 5}, fails: {code: out_of_bounds, problem: {value: 4611686018427387905}}}
    - {add: [$id, 4611686018427387905], fails: overflow}

- rule: an add to a field returns the sum, and its error names the key
  steps:
    - {add: [$id, 1], with: {field: /stock}, fails: {code: key_not_found, message: !match '"$id"'}}
    - {put: [$id, {stock: 5}]}
    - {transaction: [], function: [{tx.add: [$id, -3], with: {field: /stock, min: 0}}]}
    - {add: [$id, 1], with: {field: /stock}, returns: {value: 3}}
    - {get: [$id], returns: {value: !exactly {stock: 3}}}

- rule: a TTL pauses only on request, and a touch keeps its kind
  steps:
    - {put: [$id/real, 1], with: {ttl: 3600}}
    - {each: {key: [$id/put, $id/touched]}, concurrently: true, put: [$key, 1], with: {ttl: 3600, ttl_pauses: true}}
    - {touch: [$id/touched], with: {ttl: 7200}}
    - each: {key: [{name: real, deadline: !match ^2}, {name: put, deadline: null}, {name: touched, deadline: null}]}
      all:
        - {http: [GET, "/v1/kv/$id/$key.name?values=json"], as: item}
        - {http: [GET, /v1/leases/$item.lease], returns: {deadline: $key.deadline}}

- rule: a TTL is in the unit of its client, and a touch replaces it
  steps:
    - {put: [$id, 1], with: {ttl: 3600}}
    - {add: [$id/n, 1], with: {ttl: 3600}}
    - {put: [$id, 2], with: {keep_ttl: true}}
    - {each: {key: [$id, $id/n]}, http: [GET, "/v1/kv?prefix=$key&limit=1"], returns: {items: [{lease: !above 0}]}}
    - differs: go-remaining
      all: [{get: [$id]}, {touch: [$id]}, {add: [$id/n, 1]}]
      returns: {remaining: !between [3000, 3700]}
    - {touch: [$id], with: {ttl: 7200}, returns: {value: 2}}
    - {http: [GET, "/v1/kv/$id?values=json"], as: item}
    - {http: [GET, /v1/leases/$item.lease], returns: {ttl: 2h0m0s}}
    - {touch: [$id/missing], returns: null}
    - {put: [$id, 1], with: {expires_at: !time "2020-01-01T00:00:00Z"}}
    - {get: [$id], returns: null}

- rule: a watch from now on loads no snapshot, and a listing can show the state at its start
  steps:
    - {put: [$id/a, 1]}
    - {txn: [], as: now}
    - {put: [$id/b, 2]}
    - {watch: [], with: {prefix: $id/, after: $now.revision}, as: watch}
    - {watch.next: [], returns: {events: [{key: $id/b}]}}
    - {list: [$id/], with: {revision: $now.revision}, returns: [{key: $id/a}]}

- rule: a watch starts with a snapshot, or after a revision
  steps:
    - {put: [$id/a, 1], as: first}
    - {watch: [], with: {prefix: $id/}, as: watch}
    - {watch.next: [], returns: {items: [{key: $id/a, value: 1}]}}
    - txn: []
      with: {then: [{op: put, key: $id/b, json: &text !repeat ["\u2028é", 100000]}, {op: delete, key: $id/a}]}
      as: second
    - {watch: [], with: {prefix: $id/, after: $first.revision}, as: resumed}
    - all: [{watch.next: []}, {resumed.next: []}]
      returns: {revision: $second.revision, events: [{key: $id/b, value: *text}, {key: $id/a, reason: delete}]}
    - {watch: [], with: {prefix: $id/, after: 4503599627370496}, as: early}
    - {early.next: [], fails: future_revision}
