# Timeouts, errors and their outcomes. A write first opens a session, so faults match the rule's key.

- rule: a write whose response is lost is applied once
  steps:
    - each: {call: [add, enqueue]}
      all:
        - {proxy: [{match: $id, do: lose, times: 2}], as: lost}
        - {$call: [$id, 1]}
        - {lost.end: [], returns: !above 2}
    - {get: [$id], returns: {value: 1}}
    - {http: [GET, /v1/queues/$id], returns: {ready: 1}}

- rule: a conditional write whose response is lost gets its own result
  steps:
    - {proxy: [{match: $id, do: lose, times: 1}]}
    - {put: [$id, 1], with: {if_revision: 0}, returns: {version: 1}}
    - {proxy: [{match: $id, do: lose, times: 1}]}
    - {put: [$id, 2], with: {if_revision: 0}, fails: precondition_failed}
    - {proxy: [{match: $id, do: lose, times: 1}]}
    - {delete: [$id], returns: true}

- rule: a transient refusal is retried
  steps:
    - each: {code: [no_leader, not_fresh, draining]}
      all:
        - &refuse
          proxy: [{match: $id, do: respond, times: 2, status: 503, body: {code: $code, status: 503, retryable: true, outcome: not_applied}}]
        - {add: [$id, 1]}
        - *refuse
        - {get: [$id]}
    - {get: [$id], returns: {value: 3}}

- rule: a lasting refusal is not retried
  steps:
    - each:
        problem:
          - {code: upgrading, status: 503, retryable: true, outcome: not_applied}
          - {code: quota_exceeded, status: 507, outcome: not_applied}
          - {code: permission_denied, status: 403, outcome: not_applied}
          - {code: a_future_code, status: 400, outcome: not_applied}
      all:
        - {proxy: [{match: $id/put/$problem.code, do: respond, status: $problem.status, body: $problem}], as: refusals}
        - {put: [$id/put/$problem.code, 1], with: {timeout: 5}, fails: $problem.code}
        - &one-attempt {when: {maybe_hedged: false}, refusals.count: [], returns: 1}
        - {proxy: [{match: $id/get/$problem.code, do: respond, status: $problem.status, body: $problem}], as: refusals}
        - {get: [$id/get/$problem.code], with: {timeout: 5}, fails: $problem.code}
        - *one-attempt

- rule: a write that times out has an unknown outcome, and a read has none
  steps:
    # The client's own timeout outlasts the rule, so only that of a call can end it.
    - {open: [], with: {timeout: 60}, as: client}
    - {put: [$id, 1]}
    - {proxy: [{match: $id, do: hold}]}
    - put: [$id, 2]
      with: {timeout: 3}
      fails: {code: unavailable, outcome: unknown}
      differs: {go-context: {fails: {code: timeout, outcome: unknown}}}
    - all: [{get: [$id]}, {list: [$id]}, {query: [$id]}, {query_page: [$id]}]
      with: {timeout: 0.2}
      fails: unavailable
      differs: {go-context: {fails: timeout}}

- rule: the timeout of the client applies to a call without one
  steps:
    - {open: [], with: {timeout: 3}, as: hasty}
    - {proxy: [{do: hold}]}
    - {all: [{hasty.get: [$id]}, {hasty.put: [$id, 1]}], fails: unavailable, differs: {go-context: {fails: timeout}}}

- rule: a write that is refused until its timeout reports that refusal
  steps:
    - {put: [$id, 1]}
    - proxy:
        - {match: $id, do: respond, status: 429, headers: {Retry-After: "30"}, body: {code: overloaded, status: 429, retryable: true, outcome: not_applied}}
      as: refusal
    - put: [$id, 2]
      with: {timeout: 3}
      fails: overloaded
      differs: {retries-until-the-timeout: {fails: {code: unavailable, outcome: !match ., message: !match overloaded}}}
    - {refusal.count: [], returns: !between [1, 7]} # a client that ignores Retry-After makes about eleven attempts

- rule: a call whose time is up is not sent
  steps:
    - {put: [$id, 1]}
    - each: {timeout: [0, -1]}
      all: [{put: [$id, 2]}, {get: [$id]}]
      with: {timeout: $timeout}
      fails: unavailable
      differs: {go-context: {fails: timeout}}
    - {get: [$id], returns: {value: 1}}

- rule: a refusal after a lost response leaves the outcome unknown
  steps:
    - {proxy: [{match: $id, do: lose, times: 1}]}
    - {proxy: [{match: $id, do: respond, status: 403, body: {code: permission_denied, status: 403, outcome: not_applied}}]}
    - {put: [$id, 1], fails: {code: permission_denied, outcome: unknown}}

- rule: an error page of a proxy is retried if it may pass
  steps:
    - each: {status: [502, 503, 504]}
      all:
        - {proxy: [{match: $id, do: respond, times: 1, status: $status, body: <html>}]}
        - {add: [$id, 1]}
    - {get: [$id], returns: {value: 3}}
    - {proxy: [{match: $id, do: respond, status: 404, body: <html>}]}
    - {get: [$id], fails: bad_response}

- rule: a success that is not from a member is an error
  steps:
    - {put: [$id, 1]}
    - {proxy: [{match: $id, do: respond, status: 200, body: <html>}]}
    - {all: [{get: [$id]}, {list: [$id]}], fails: bad_response}
    - {put: [$id, 2], fails: {code: bad_response, outcome: unknown}}

- rule: a canceled write has an unknown outcome
  differs: python-cancellation
  steps:
    - {proxy: [{match: $id, do: hold}], as: held}
    - {put: [$id, 1], background: write}
    - {held.count: [], returns: !above 0, until: true}
    - {write.cancel: []}
    - {write.wait: [], fails: {code: aborted, outcome: unknown}, differs: {go-context: {fails: {code: canceled, outcome: unknown}}}}

- rule: a timeout ends the wait for an index
  steps:
    - {proxy: [{match: /v1/indexes/$id, do: respond, status: 200, body: {name: $id, state: building}}]}
    - create_index: [$id]
      with: {prefix: $id/, fields: [{field: /n, type: decimal}], timeout: 3}
      fails: index_not_ready
      differs: {go-context: {fails: timeout}}

- rule: the timeout of the client does not end the wait for an index
  steps:
    - {open: [], with: {timeout: 3}, as: hasty}
    - {proxy: [{match: /v1/indexes/$id, do: respond, times: 20, status: 200, body: {name: $id, state: building}}]}
    - {proxy: [{match: /v1/indexes/$id, do: respond, status: 200, body: {name: $id, state: ready}}]}
    - {hasty.create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}]}}

- rule: a value that is too large is refused
  steps:
    - {put: [$id, !repeat [x, 1048577]], fails: too_large}
    - {get: [$id], returns: null}

- rule: a closed client refuses calls
  steps:
    - {put: [$id, 1]}
    - {close: []}
    - {all: [{get: [$id]}, {put: [$id, 2]}, {list: [$id]}, {lock: [$id]}, {work: [$id], function: []}], fails: closed}
