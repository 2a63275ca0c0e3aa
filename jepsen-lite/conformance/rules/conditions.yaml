- rule: a write with a revision applies only to that revision, and 0 means a missing key
  steps:
    - {put: [$id, {a: 1}], with: {if_revision: 0}, as: first}
    - {put: [$id, 2], with: {if_revision: 0}, fails: {code: precondition_failed, problem: {mod_revision: $first.revision}}}
    - {patch: [$id, {a: 2}], with: {if_revision: $first.revision}, as: second}
    - all: [{put: [$id, 3]}, {patch: [$id, {a: 3}]}, {delete: [$id]}]
      with: {if_revision: $first.revision}
      fails: precondition_failed
    - {get: [$id], returns: {value: {a: 2}, version: 2, create_revision: $first.revision, mod_revision: $second.revision}}
    - {delete: [$id], with: {if_revision: $second.revision}, returns: true}
    - {delete: [$id], with: {if_revision: $second.revision}, fails: precondition_failed}

- rule: a delete or a patch cannot require a missing key
  steps:
    - {put: [$id, {a: 1}]}
    - {all: [{delete: [$id]}, {patch: [$id, {a: 2}]}], with: {if_revision: 0}, refused: if_revision}
    - {get: [$id], returns: {version: 1}}

- rule: a bound of zero is a bound
  steps:
    - {add: [$id, 1], with: {max: 0}, fails: out_of_bounds}
    - {add: [$id, -1], with: {min: 0}, fails: out_of_bounds}
    - {get: [$id], returns: null}

- rule: a txn applies one branch, or nothing
  steps:
    - {put: [$id, {a: 1}], as: first}
    - each: {case: [{a: 1, holds: true}, {a: 2, holds: false}]}
      txn: []
      with:
        if: [{key: $id, target: field, field: /a, op: "==", json: $case.a}]
        then: [{op: add, key: $id/then, delta: 1}]
        else: [{op: add, key: $id/else, delta: 10}]
      returns: {succeeded: $case.holds}
    - {txn: [], with: {if: [{key: $id, target: mod_revision, op: "==", number: $first.revision}]}, returns: {succeeded: true}}
    - {txn: [], with: {then: [{op: delete, key: $id/then}, {op: add, key: $id/else, delta: 1, max: 0}]}, fails: out_of_bounds}
    - {list: [$id/], returns: [{value: 10}, {value: 1}]}

- rule: an idempotency key repeats the first result, and fits no other write
  steps:
    - {open: [], as: other}
    - {all: [{add: [$id, 1]}, {other.add: [$id, 1]}], with: {idempotency_key: $id}, returns: {value: 1}}
    - {add: [$id, 2], with: {idempotency_key: $id}, fails: idempotency_key_reused}

- rule: an idempotency key may be absent, but not malformed
  steps:
    - each: {key: [" ", "a b", "a\n", "a\r\nif-match: \"1\"", é, !repeat [a, 129]]}
      concurrently: true
      all: &writes [{put: [$id, 1]}, {patch: [$id, {}]}, {touch: [$id]}, {delete: [$id]}, {add: [$id, 1]}, {txn: [], with: {then: [{op: delete, key: $id}]}}, {enqueue: [$id, 1]}]
      with: {idempotency_key: $key}
      refused: idempotency.key.*(1 to 128|visible ASCII)
    - {all: *writes, with: {idempotency_key: 0}, refused: idempotency key must be a str, differs: go-types}
    - {update: [$id], with: {idempotency_key: a}, function: [{return: 1}], refused: idempotency_key, differs: go-updates}
    - {each: {sum: [1, 2]}, add: [$id, 1], with: {idempotency_key: ""}, returns: {value: $sum}, differs: {go-empty-key: {refused: idempotency.key}}}
    - {each: {key: [null, !undefined ""]}, add: [$id, 1], with: {idempotency_key: $key}, differs: go-types}

- rule: a new index is strict unless strict is false, and a declaration without it matches either kind
  steps:
    - &declare {create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}]}}
    - *declare
    - {put: [$id/a, {n: text}], fails: not_indexable}
    - {http: [DELETE, /v1/indexes/$id]}
    - {all: [*declare], with: {strict: false}}
    - *declare
    - {put: [$id/a, {n: text}]}
    - {http: [DELETE, /v1/indexes/$id]}
    - differs: go-types
      each: {strict: [null, !undefined ""]}
      all:
        - {delete: [$id/a]}
        - {all: [*declare], with: {strict: $strict}}
        - {put: [$id/a, {n: text}], fails: not_indexable}
