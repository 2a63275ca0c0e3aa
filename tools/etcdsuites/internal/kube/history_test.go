package kube

import "testing"

func TestWatchViolationsAreFound(t *testing.T) {
	create, remove := event{change{"a", created}, 5}, event{change{"a", absent}, 7}
	writes := []write{{create.change, span{5, 5}}, {remove.change, span{6, 8}}}
	for name, c := range map[string]struct {
		history
		valid bool
	}{
		"complete":            {history{events: []event{create, remove}, position: 9}, true},
		"not delivered yet":   {history{events: []event{create}, position: 6}, true},
		"expired":             {history{events: []event{create}, gaps: []span{{6, 9}}, position: 9}, true},
		"missed create":       {history{events: []event{remove}, position: 9}, false},
		"missed delete":       {history{events: []event{create}, position: 9}, false},
		"missed before a gap": {history{events: []event{create}, gaps: []span{{10, 12}}, position: 12}, false},
		"repeated":            {history{events: []event{create, remove, {remove.change, 8}}, position: 9}, false},
		"out of order":        {history{events: []event{remove, create}, position: 9}, false},
	} {
		c.writes = writes
		if err := c.checkEvents(); (err == nil) != c.valid {
			t.Errorf("%s: got error %v", name, err)
		}
	}
}

func TestLostWritesAreFound(t *testing.T) {
	var item object
	item.Metadata.Name, item.Data.State = "a", created
	for _, lost := range []map[string][]state{{"b": {created}}, {"a": {updated}}, {"a": {absent}}} {
		if checkObjects(lost, []object{item}) == nil {
			t.Errorf("%q: no error", lost)
		}
	}
	if err := checkObjects(map[string][]state{"a": {created, updated}, "b": {absent}}, []object{item}); err != nil {
		t.Error(err)
	}
}
