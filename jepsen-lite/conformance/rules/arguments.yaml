# Missing, null, zero and NaN arguments. A refusal must name the argument as the caller wrote it.

- rule: a condition, bound, guard or filter without a value is refused
  differs: go-types
  steps:
    - {proxy: [{do: count}], as: requests}
    - each: {missing: [null, !undefined "", ""]}
      all:
        - {all: [{put: [$id, 1]}, {patch: [$id, {}]}, {delete: [$id]}], with: {if_revision: $missing}, refused: ^if_revision is .*omit it}
        - {each: {bound: [min, max]}, add: [$id, 1], with: {$bound: $missing}, refused: ^$bound is .*omit it}
        - {enqueue: [$id, 1], with: {unique: $missing}, refused: ^unique is .*omit it}
        - all: [{put: [$id, 1]}, {patch: [$id, {}]}, {delete: [$id]}, {add: [$id, 1]}, {touch: [$id]}, {txn: []}, {enqueue: [$id, 1]}]
          with: {guard: $missing}
          refused: ^guard is .*omit it
    - each: {missing: [null, !undefined ""]}
      all:
        - {list: [$missing], refused: prefix}
        - {each: {call: [query, query_page], filter: [equal, in, prefix]}, $call: [$id], with: {$filter: $missing}, refused: ^$filter is .*omit it}
    - {put: [$id, 1], with: {guard: false}, refused: a guard must be}
    - {put: [$id, 1], with: {tll: 1}, refused: tll}
    - {requests.count: [], returns: 0}

- rule: a missing key, amount or value is refused
  differs: go-types
  steps:
    - each: {missing: [null, !undefined ""]}
      all:
        - {all: [{get: [$missing]}, {put: [$missing, 1]}, {delete: [$missing]}, {add: [$missing, 1]}], refused: key}
        - {add: [$id, $missing], refused: delta}
        - {patch: [$id, $missing], refused: patch}
    - {all: [{put: [$id, !undefined ""]}, {enqueue: [$id, !undefined ""]}], refused: value, differs: no-undefined}
    - {get: [$id], returns: null}
    - {add: [$id], returns: {value: 1}}
    - {add: [$id, !undefined ""], with: {max: 5}, returns: {value: 2}, differs: no-undefined}

- rule: any other option that is null has its default
  differs: go-types
  steps:
    - {put: [$id/a, {n: 1}], with: {ttl: null, ttl_pauses: null, expires_at: null, keep_ttl: null, evictable: null, idempotency_key: null, timeout: null}}
    - {create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}], timeout: null}}
    - {list: [$id/], with: {after: null, reverse: null, limit: null, revision: null}, returns: [{value: {n: 1}}]}
    - query: [$id]
      with: {start: null, start_after: null, end: null, end_at: null, reverse: null, limit: null, after: null}
      returns: [{value: {n: 1}}]
    - {query_page: [$id], with: {limit: null, offset: null, count: null}, returns: {items: [{value: {n: 1}}]}}
    - {add: [$id, 1], with: {ttl: null}, returns: {value: 1, remaining: null}}
    - {lock: [$id], with: {ttl: null, wait: null, owner: null}, differs: {python-defaults: {refused: ttl}}}
    - {enqueue: [$id, 1], with: {delay: null, run_at: null, group: null, replace: null}}
    - work: [$id]
      with: {concurrency: null, visibility: null, job_timeout: null, grace: null, backoff: null, max_backoff: null, ordered: null}
      function: [{note: [$job.value]}]
      background: worker
    - {notes: [], returns: [1], until: true, differs: python-defaults}
    - {close: []}
    - {worker.wait: [], fails: closed, differs: {python-defaults: {refused: visibility}}}

- rule: NaN is refused wherever a number is expected
  differs: go-types
  steps:
    - {proxy: [{do: count}], as: requests}
    - each: {bad: [.nan]}
      all:
        - {all: [{put: [$id, $bad]}, {put: [$id, {a: .inf}]}, {patch: [$id, {a: $bad}]}, {enqueue: [$id, $bad]}], refused: json}
        - {add: [$id, $bad], refused: delta}
        - {each: {option: [ttl, if_revision, timeout]}, put: [$id, 1], with: {$option: $bad}, refused: $option}
        - {each: {option: [ttl, min, max]}, add: [$id, 1], with: {$option: $bad}, refused: $option}
        - {touch: [$id], with: {ttl: $bad}, refused: ttl}
        - {get: [$id], with: {timeout: $bad}, refused: timeout}
        - {open: [], with: {timeout: $bad}, refused: timeout}
        - {enqueue: [$id, 1], with: {delay: $bad}, refused: delay}
        - {each: {option: [limit, revision]}, list: [$id], with: {$option: $bad}, refused: $option}
        - {query: [$id], with: {limit: $bad}, refused: limit}
        - {each: {option: [limit, offset]}, query_page: [$id], with: {$option: $bad}, refused: $option}
        - {each: {option: [ttl, wait]}, lock: [$id], with: {$option: $bad}, refused: $option}
        - each: {option: [concurrency, max_attempts, visibility, job_timeout, grace, backoff, max_backoff]}
          work: [$id]
          with: {$option: $bad}
          function: []
          refused: $option
    - {requests.count: [], returns: 0}

- rule: an argument of the wrong type is refused by its name
  differs: go-types
  steps:
    - {put: [$id/a, {n: 1}]}
    - {create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}]}}
    - each: {bad: [1.5, .inf, soon, [1]]}
      all:
        - {add: [$id, $bad], refused: delta.*integer}
        - {each: {option: [min, max]}, add: [$id, 1], with: {$option: $bad}, refused: $option.*integer}
        - {put: [$id, 1], with: {if_revision: $bad}, refused: if_revision.*integer}
        - {list: [$id], with: {revision: $bad}, refused: revision.*integer}
        - {query_page: [$id], with: {offset: $bad}, refused: offset.*integer}
    - {each: {call: [list, query, query_page], bad: [1.5, soon]}, $call: [$id], with: {limit: $bad}, refused: limit.*integer}
    - {each: {call: [list, query]}, $call: [$id], with: {limit: .inf}, returns: [{value: {n: 1}}]}
    - each: {bad: [.inf, soon, [1]]}
      all:
        - {all: [{put: [$id, 1]}, {add: [$id, 1]}, {touch: [$id]}, {lock: [$id]}], with: {ttl: $bad}, refused: ttl.*seconds}
        - {enqueue: [$id, 1], with: {delay: $bad}, refused: delay.*seconds}
    - {get: [$id], with: {timeout: soon}, refused: timeout.*seconds}
    - each: {bad: [1900000000, "2030-01-01"]}
      all:
        - {put: [$id, 1], with: {expires_at: $bad}, refused: expires_at.*date}
    - {enqueue: [$id, 1], with: {run_at: 1900000000}, refused: run_at.*date}
    - {each: {option: [group, unique]}, enqueue: [$id, 1], with: {$option: 7}, refused: $option.*str}
    - {query_page: [$id], with: {equal: 1}, refused: equal.*array}
    - {get: [$id], returns: null}

- rule: a TTL must be positive
  steps:
    - each: {ttl: [0, -1, 400000000]}
      with: {ttl: $ttl}
      refused: ttl.*(must|1s)
      all: &writes [{put: [$id, 1]}, {add: [$id, 1]}, {touch: [$id]}, {lock: [$id]}]
    - {each: {i: !range [1, 8]}, concurrently: true, all: *writes, with: {ttl: 0}, refused: ttl.*(must|1s)}
    - {put: [$id, 1], with: {ttl_pauses: true}, refused: ttl_pauses.*ttl}
    - {get: [$id], returns: null}

- rule: a put either keeps its TTL or sets one
  differs: go-last-option
  steps:
    - each: {expiry: [{keep_ttl: true, ttl: 60}, {keep_ttl: true, expires_at: !time "2100-01-01T00:00:00Z"}]}
      all:
        - {put: [$id, 1], with: $expiry, refused: keep_ttl}
        - {transaction: [], function: [{tx.put: [$id, 1], with: $expiry, refused: keep_ttl}], refused: keep_ttl}

- rule: a number that is out of range is refused by its name
  differs: go-types
  steps:
    - {each: {delta: [9223372036854775808, -9223372036854775809]}, add: [$id, $delta], refused: delta}
    - {each: {delta: [9223372036854775807, -9223372036854775808]}, add: [$id, $delta]}
    - {put: [$id, 1], with: {if_revision: 9223372036854775808}, refused: if_revision}
    - {each: {after: [-5, .nan, 1.5]}, watch: [], with: {key: $id, after: $after}, refused: after}
    - {put: [$id, 1], as: first}
    - {put: [$id, 2]}
    - {watch: [], with: {key: $id, after: "+$first.revision"}, as: watch}
    - {watch.next: [], returns: {events: [{value: 2}]}}

- rule: a delay that is not positive has already passed
  steps:
    - {each: {delay: [0, -1]}, enqueue: [$id, 1], with: {delay: $delay}}
    - {enqueue: [$id, 1], with: {delay: 3600}}
    - {enqueue: [$id, 1], with: {delay: 400000000}, refused: delay}
    - {http: [GET, /v1/queues/$id], returns: {ready: 2, delayed: 1}}

- rule: an empty key or name is refused
  steps:
    - {all: [{get: [""]}, {put: ["", 1]}, {patch: ["", {}]}, {delete: [""]}, {add: ["", 1]}, {touch: [""]}], fails: bad_key}
    - {put: [!repeat [k, 5000], 1], fails: bad_key}
    - {enqueue: ["", 1], refused: queue}
    - {lock: [""], refused: name}
    - {query_page: [""], refused: index}
    - {enqueue: [$id, 1], with: {unique: ""}, refused: unique}

- rule: the options of a worker are checked before it receives
  steps:
    - {proxy: [{do: count}], as: requests}
    - each:
        case:
          - {option: concurrency, value: 0}
          - {option: concurrency, value: 10001}
          - {option: max_attempts, value: -1}
          - {option: visibility, value: 0}
          - {option: job_timeout, value: -1}
          - {option: grace, value: -1}
          - {option: backoff, value: -1}
      work: [$id]
      with: {$case.option: $case.value}
      function: []
      refused: $case.option
    - {work: [$id], with: {job_timeout: 0}, function: [], refused: job_timeout, differs: go-short-times}
    - {requests.count: [], returns: 0}

- rule: a query for null mentions the default of a field
  steps:
    - {create_index: [$id], with: {prefix: $id/, fields: [{field: /owner, type: text}]}}
    - {each: {filter: [equal, in]}, query_page: [$id], with: {$filter: [null]}, refused: /owner.*null.*default}

- rule: a failed build names the field and the report
  steps:
    - {put: [$id/a, {n: 1, price: free}]}
    - create_index: [$id]
      with: {prefix: $id/, fields: [{field: /n, type: decimal}, {field: /price, type: decimal}]}
      fails: {code: index_not_ready, message: &advice !match "$id/a.*/price.*trivet index report $id"}
      differs: {go-index-failed: {fails: {code: index_failed, message: *advice}}}
