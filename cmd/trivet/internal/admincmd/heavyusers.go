package admincmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// heavyUsers returns one line for each heavy user and resource, with the members that report it.
func (s clusterStatus) heavyUsers() string {
	members := map[string][]string{}
	for _, n := range s.Nodes {
		if n.Status == nil {
			continue
		}
		for _, u := range n.Status.HeavyUsers {
			who := fmt.Sprintf("token name %q holds", u.Name)
			if u.Name == "" {
				who = "callers without a token hold"
			}
			line := fmt.Sprintf("%s %d%% of the limit on %s", who, 100*u.Held/max(u.Limit, 1), u.Resource)
			members[line] = append(members[line], n.name())
		}
	}
	var text strings.Builder
	for _, line := range slices.Sorted(maps.Keys(members)) {
		fmt.Fprintf(&text, "heavy user: %s (%s)\n", line, strings.Join(members[line], ", "))
	}
	return text.String()
}
