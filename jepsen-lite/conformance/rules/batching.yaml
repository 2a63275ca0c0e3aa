# docs/design/client.md has these rules. Those that depend on a call's age are tested in each client, with a mock clock.

- rule: calls that wait share a request, and one that runs out of time is never sent
  steps:
    - &fill-the-slots
      all:
        - {proxy: [{match: $id/held, do: hold}], as: held}
        - {get_bytes: [$id/held], background: filler}
        - {held.count: [], returns: !above 0, until: true}
        - {get_bytes: [$id/held], background: filler}
        - {held.count: [], returns: !above 1, until: true}
        - {get_bytes: [$id/held], each: {n: !range [3, 32]}, background: filler}
        - {held.count: [], returns: !above 31, until: true, differs: go-requests-in-flight}
        # The count may include second attempts, so wait until a call finds no free slot.
        - {get_bytes: [$id/probe], with: {timeout: 0.2}, fails: unavailable, differs: {go-context: {fails: timeout}}, until: true}
    - {proxy: [{match: $id/waits.*$id/waits, do: count}], as: shared}
    - {proxy: [{match: $id/expires, do: count}], as: expired}
    - {get: [$id/waits], each: {n: !range [1, 8]}, background: waiter}
    - &expire-in-the-queue
      get_bytes: [$id/expires]
      with: {timeout: 0.2}
      fails: unavailable
      differs: {go-context: {fails: timeout}}
    - {held.end: []}
    - {waiter.wait: [], returns: null}
    - {shared.count: [], returns: !above 0, until: true}
    - {expired.count: [], returns: 0}

- rule: listings and queries that wait share a request, and each continues to its end
  steps:
    - {fill: [$id/many/, 1100]}
    - {put: [$id/large/1, !repeat [x, 500000]]}
    - {put: [$id/rooms/1, {color: green}]}
    - {create_index: [$id], with: {prefix: $id/rooms/, fields: [{field: /color, type: text}]}}
    - *fill-the-slots
    - {proxy: [{match: POST /v1/batch.*$id/many/, do: count}], as: shared}
    - {proxy: [{match: POST /v1/batch.*green, do: count}], as: queried}
    - {query_page: [$id], with: {equal: [green]}, background: green}
    - {query_page: [$id], with: {equal: [red]}, background: red}
    - {list: [$id/many/], background: many}
    - {list: [$id/large/], background: large}
    - {list: [$id/none/], background: none}
    - *expire-in-the-queue
    - {held.end: []}
    - {many.wait: [], returns: !filled [0, 1099]}
    - {large.wait: [], returns: [{value: !repeat [x, 500000]}]}
    - {none.wait: [], returns: []}
    - {green.wait: [], returns: {items: [{key: $id/rooms/1}]}}
    - {red.wait: [], returns: {items: []}}
    - {all: [{shared.count: []}, {queried.count: []}], returns: !above 0}

- rule: a large read does not delay a small one that has waited with it
  steps:
    - {put: [$id/large, !repeat [x, 500000]]}
    - {put: [$id/small, 1]}
    - {proxy: [{match: $id/large, do: throttle}], as: link}
    - *fill-the-slots
    - {get: [$id/large], background: one}
    - {get_many: [[$id/large, $id/small]], background: many}
    - {get: [$id/small], background: small}
    - *expire-in-the-queue
    - {held.end: []}
    - {small.wait: [], returns: {value: 1}}
    - {link.end: []}
    - {one.wait: [], returns: {value: !repeat [x, 500000]}}
    - {many.wait: [], returns: [{value: !repeat [x, 500000]}, {value: 1}]}

- rule: large reads in flight do not delay a small one
  steps:
    - {put: [$id/large, !repeat [x, 500000]]}
    - {proxy: [{match: $id/large, do: throttle}], as: link}
    - {get: [$id/large], background: first}
    - {link.count: [], returns: !above 0, until: true}
    - {get: [$id/large], background: second}
    - {link.count: [], returns: !above 1, until: true}
    - {get: [$id/small], returns: null}
    - {link.end: []}
    - {second.wait: [], returns: {value: !repeat [x, 500000]}}

- rule: the calls of a batch that is refused as too large are sent in smaller requests
  steps:
    - {put: [$id/waits, 1]}
    - *fill-the-slots
    - proxy: [{match: $id/waits.*$id/waits, do: respond, status: 413, body: {code: too_large, status: 413, outcome: not_applied}}]
      as: refused
    - {get: [$id/waits], each: {n: !range [1, 4]}, background: waiter}
    - *expire-in-the-queue
    - {held.end: []}
    - {waiter.wait: [], returns: {value: 1}}
    - {refused.count: [], returns: !above 0, until: true}

- rule: writes that stall do not delay a read
  steps:
    - {proxy: [{match: $id/held, do: hold}], as: held}
    - {put: [$id/held, 1], each: {n: !range [1, 40]}, background: write}
    - {held.count: [], returns: !above 0, until: true}
    - {get: [$id/other], returns: null}
    - {held.end: []}
    - {write.wait: []}
