- rule: a bulk call changes the matching documents under its prefix, counts them, and is safe to repeat
  steps:
    - {put: [$id/a, {n: 1, old: 1}], with: {ttl: 3600}}
    - {put: [$id/b, {n: 2, carrier: ship}]}
    - {put: [$id/c, {n: 3, carrier: null}]}
    - {put: [$id, {n: 4}]}
    - {each: {count: [2, 0]}, patch_all: [$id/, &post {carrier: post, old: null}], with: {where: &unset [[/carrier, is_null]]}, returns: $count}
    - list: [$id]
      returns: [{version: 1}, {value: !exactly {n: 1, carrier: post}, version: 2}, {version: 1}, {value: {carrier: post}, version: 2}]
    - {http: [GET, "/v1/kv/$id/a?values=json"], returns: {lease: !above 0}}
    - {each: {count: [1, 0]}, delete_all: [$id/], with: {where: [[/carrier, "==", post], [/n, ">", 1]]}, returns: $count}
    - {delete_all: [$id/], with: {where: [[/carreir, "!=", post]]}, returns: 0}
    - {list: [$id], returns: [{key: $id}, {key: $id/a}, {key: $id/b}]}

- rule: a bulk call without conditions changes every key under its prefix
  steps:
    - {put: [$id, {}]}
    - {all: [{patch_all: [$id/, *post]}, {delete_all: [$id/]}], returns: 0}
    - {each: {key: ["", a, "%ff"]}, http: [PUT, /v1/kv/$id/$key, {}]}
    - {patch_all: [$id/, *post], returns: 3}
    - {list: [$id/], returns: [&posted {value: {carrier: post}, version: 2}, *posted, *posted]}
    - {delete_all: [$id/], returns: 3}
    - {list: [$id], returns: [{key: $id, version: 1}]}

- rule: a bulk call compares a time value as an instant, in its listing and in its commit
  steps:
    - {put: [$id/a, {due: "2030-05-01T12:00:00+03:00"}]}
    - {put: [$id/b, {due: "2030-05-01T08:00:00-03:00"}]}
    - {delete_all: [$id/], with: {where: [[/due, "<", !time "2030-05-01T10:00:00Z"]]}, returns: 1}
    - {list: [$id/], returns: [{key: $id/b}]}

- rule: a bulk call changes each document once, across groups and pages
  steps:
    - {fill: [$id/, 1300]}
    - {patch_all: [$id/, *post], with: {where: [[/n, ">=", 100]]}, returns: 1200}
    - {list: [$id/], with: {where: *unset}, returns: !filled [0, 99]}
    - {each: {key: ["+0100", "+0269", "+0270", "+1099", "+1100", "+1299"]}, get: [$id/$key], returns: *posted}
    - {delete_all: [$id/], with: {where: [[/n, "!=", 7]]}, returns: 1299}
    - {list: [$id/], returns: !filled [7, 7]}

- rule: a bulk call continues after the pages that the member returns empty
  steps:
    - {each: {n: !range [10, 29]}, http: [PUT, /v1/kv/$id/$n, {n: $n, pad: !repeat [x, 500000]}]}
    - {delete_all: [$id/], with: {where: [[/n, "==", 29]]}, returns: 1}
    - {delete_all: [$id/], returns: 19}

- rule: a bulk call sends a large patch in smaller groups
  steps:
    - {fill: [$id/, 170]}
    # In one group, this would exceed the limit on a request.
    - {patch_all: [$id/, {pad: !repeat [x, 100000]}], returns: 170}
    - {delete_all: [$id/], returns: 170}

- rule: a bulk call halves a group that is refused as too large
  steps:
    - {fill: [$id/, 8]}
    - proxy: [{match: '^POST.*$id/\+0000.*$id/\+0002', do: respond, status: 413, body: {code: too_large, status: 413, outcome: not_applied}}]
    - {patch_all: [$id/, *post], returns: 8}
    - {list: [$id/], returns: [*posted, *posted, *posted, *posted, *posted, *posted, *posted, *posted]}

- rule: a bulk call skips a document that stops matching or is deleted before its commit
  steps:
    - each: {bulk: [patch, delete]}
      all:
        - {each: {key: [a, b, c, d]}, put: [$id/$bulk/$key, {n: 1}]}
        - {proxy: [{match: ^POST.*$id/$bulk/a, do: hold}], as: commit}
        - {when: {bulk: patch}, patch_all: [$id/$bulk/, *post], with: {where: *unset}, background: call}
        - {when: {bulk: delete}, delete_all: [$id/$bulk/], with: {where: *unset}, background: call}
        - {commit.count: [], returns: !above 0, until: true}
        - {http: [PUT, /v1/kv/$id/$bulk/b, {carrier: ship}]}
        - {http: [DELETE, /v1/kv/$id/$bulk/c]}
        # This one still matches, and its other change must survive.
        - {http: [PUT, /v1/kv/$id/$bulk/d, {n: 2}]}
        - {commit.end: []}
        - {call.wait: [], returns: 2}
    - {list: [$id/patch/], returns: [*posted, {value: {carrier: ship}}, {key: $id/patch/d, value: {n: 2, carrier: post}}]}
    - {list: [$id/delete/], returns: [{key: $id/delete/b}]}

- rule: a bulk call without conditions skips a key that is deleted before its commit
  steps:
    - {each: {key: [a, b, c]}, put: [$id/$key, {}]}
    - {proxy: [{match: ^POST.*$id/a, do: hold}], as: commit}
    - {patch_all: [$id/, *post], background: call}
    - {commit.count: [], returns: !above 0, until: true}
    - {http: [DELETE, /v1/kv/$id/b]}
    - {commit.end: []}
    - {call.wait: [], returns: 2}
    - {get: [$id/b], returns: null}

- rule: a bulk call ends at the key that was last when it began
  steps:
    - {each: {key: [a, b]}, put: [$id/$key, {}]}
    - {proxy: [{match: ^GET /v1/kv.*where=, do: hold}], as: listing}
    - {delete_all: [$id/], with: {where: *unset}, background: call}
    - {listing.count: [], returns: !above 0, until: true}
    - {each: {key: [b0, c]}, http: [PUT, /v1/kv/$id/$key, {}]}
    - {listing.end: []}
    - {call.wait: [], returns: 2}
    - {list: [$id/], returns: [{key: $id/b0}, {key: $id/c}]}

- rule: a group whose response is lost is applied and counted once
  steps:
    - {each: {key: [a, b]}, put: [$id/$key, {}]}
    - &lose {proxy: [{match: ^POST.*$id/a, do: lose, times: 1}]}
    - {patch_all: [$id/, *post], returns: 2}
    - {list: [$id/], returns: [*posted, *posted]}
    - *lose
    - {delete_all: [$id/], with: {where: [[/carrier, "==", post]]}, returns: 2}

- rule: a group that times out has an unknown outcome
  steps:
    # The client's own timeout outlasts the rule, so only that of the call can end it.
    - {open: [], with: {timeout: 60}, as: client}
    - {each: {key: [a, b]}, put: [$id/$key, {}]}
    - {proxy: [{match: ^POST.*$id/a, do: hold}]}
    - {delete_all: [$id/], with: {timeout: 3}, fails: {code: !match unavailable|timeout, outcome: unknown}}

- rule: a value that is not a document fails a patch without conditions, whose error has the key and the progress
  steps:
    - {put: [$id/z, !bytes ff]}
    - {patch_all: [$id/, *post], fails: {code: not_a_document, message: !match $id/z}}
    - {fill: [$id/, 340]}
    - {patch_all: [$id/, *post], fails: {code: not_a_document, outcome: !match ., message: !match '$id/z.*\b340\b|\b340\b.*$id/z'}}
    - {list: [$id/], with: {where: *unset}, returns: []}
    - {patch_all: [$id/, {seen: true}], with: {where: [[/seen, is_null]]}, returns: 340}
    - {delete_all: [$id/], with: {where: [[/other, is_null]]}, returns: 340}
    - {delete_all: [$id/], returns: 1}

- rule: a bulk call neither selects a value that is not an object by a field, nor replaces it with a patch
  steps:
    - {each: {case: [{key: a, value: 7}, {key: b, value: [1]}]}, put: [$id/$case.key, $case.value]}
    - {all: [{patch_all: [$id/, *post]}, {delete_all: [$id/]}], with: {where: *unset}, returns: 0}
    # The key replaces the positions in the group, which the caller has not written.
    - {patch_all: [$id/, *post], fails: {code: not_a_document, message: !match '^[^\[]*$id/a": the key.s value is not a JSON object'}}
    - {list: [$id/], returns: [{value: 7}, {value: [1]}]}

- rule: a bulk patch is refused at a feature level whose patches would replace such a value
  member: [--hold-level=13]
  steps:
    - {put: [$id/a, 7]}
    - {patch_all: [$id/, *post], fails: upgrading}
    - {get: [$id/a], returns: {value: 7}}
    - {delete_all: [$id/], returns: 1}

- rule: the error of a bulk call names the key that a unique index rejects
  steps:
    - {create_index: [$id], with: {prefix: $id/, unique: true, fields: [{field: /carrier, type: text}]}}
    - {put: [$id/a, {carrier: post}]}
    - {put: [$id/b, {}]}
    - {patch_all: [$id/, *post], with: {where: *unset}, fails: {code: not_unique, message: !match $id/b}}

- rule: a bulk call refuses conditions that are missing or invalid, and a patch that is not a merge patch
  steps:
    - {put: [$id/a, {n: 1}]}
    - {all: &calls [{patch_all: [$id/, *post]}, {delete_all: [$id/]}], with: {where: []}, refused: where|condition}
    - {each: {where: [null, !undefined "", ""]}, all: *calls, with: {where: $where}, refused: where|condition, differs: go-types}
    - {all: *calls, with: {where: [[/other, "==", null]]}, refused: null|none|nil}
    - {all: *calls, with: {where: [[/n, like, 1]]}, refused: like}
    - {all: *calls, with: {wehre: *unset}, refused: wehre, differs: go-types}
    - {patch_all: [$id/, *post], with: {add: [{field: /n, delta: 1}]}, refused: add|increment, differs: go-types}
    - {each: {patch: [null, {}, 1, text, [{op: add, path: /n, value: 2}]]}, patch_all: [$id/, $patch], refused: patch}
    - {list: [$id/], returns: [{version: 1}]}

- rule: a bulk call refuses an empty prefix, and one that overlaps the queues or the pools
  member: [] # a client that breaks this rule would delete the keys of the others
  steps:
    - each: {bad: [{prefix: "", error: prefix}, {prefix: q, error: queues/}, {prefix: queues/, error: queues/}, {prefix: queues/mail/, error: queues/}, {prefix: pools, error: pools/}, {prefix: pools/a, error: pools/}]}
      all: [{patch_all: [$bad.prefix, *post]}, {delete_all: [$bad.prefix]}]
      refused: $bad.error
    - {each: {prefix: [null, !undefined ""]}, all: [{patch_all: [$prefix, *post]}, {delete_all: [$prefix]}], refused: prefix, differs: go-types}
    - {each: {prefix: [queues2/, pool/]}, all: [{put: [$prefix, 1]}, {delete_all: [$prefix], returns: 1}]}

- rule: a function must not change in bulk what it has read through its tx
  differs: go-outside-writes
  steps:
    - {put: [$id/a, {n: 1}]}
    - transaction: []
      function: [{tx.get: [$id/a]}, {all: *calls, with: {within: $tx}, refused: &outside through its tx}]
      refused: *outside
    - {list: [$id/], returns: [{version: 1}]}
