package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"trivet/internal/apijson"
)

// inspection is what an unconfirmed trivet recover found on a member's volume.
type inspection struct {
	id      string
	summary string
	// unknown is set if the inspection did not finish, so that the volume may have any data.
	unknown bool

	cluster               string // empty if the volume has no usable data
	revision, index, term uint64
	damaged               bool // the end of its log is lost, so the member cannot start
}

// mountTime is how long an inspection may take to start. That of a volume on a dead node never does.
const mountTime = 2 * time.Minute

// inspect examines the volumes of stopped members concurrently, and prints the results.
func (c *cluster) inspect(ctx context.Context, ids []string) (found []inspection, err error) {
	c.step("inspecting the volumes")
	volumes, err := c.volumes(ctx, ids)
	if err != nil {
		return nil, err
	}
	for id := range volumes {
		if err := c.startRecoveryTask(ctx, id, "--yes=false"); err != nil {
			return nil, err
		}
	}
	startBy := time.Now().Add(min(mountTime, c.timeout/2))
	for _, id := range ids {
		in := inspection{id: id, summary: "no volume"}
		if _, exists := volumes[id]; exists {
			switch r, err := c.awaitTask(ctx, recoveryTask(id), startBy); {
			case errors.Is(err, errNotStarted):
				in.unknown, in.summary = true, err.Error()
			case err != nil:
				return nil, err
			default:
				in = parseInspection(id, r)
			}
		}
		if err := c.delete(ctx, "pod/"+recoveryTask(id)); err != nil {
			return nil, err
		}
		c.say("  %s: %s", id, in.summary)
		found = append(found, in)
	}
	return found, nil
}

func parseInspection(id string, r taskResult) inspection {
	switch result := recoveryResult(r); {
	case result.Outcome == apijson.RecoveryEmpty:
		return inspection{id: id, summary: "no data"}
	case result.Member != nil && result.Member.ID == id:
		m := result.Member
		in := inspection{id: id, cluster: m.Cluster, revision: m.Revision, index: m.LastIndex, term: m.LastTerm, damaged: m.Lost != ""}
		in.summary = fmt.Sprintf("cluster %s: revision %d, %d keys; its log ends at entry %d of term %d", m.Cluster, m.Revision, m.Keys, m.LastIndex, m.LastTerm)
		if in.damaged {
			in.summary += "; the rest of its log is LOST"
		}
		return in
	}
	// Any other failure, such as too little memory, can hide the latest data.
	return inspection{id: id, summary: r.output, unknown: true}
}

// recoveryResult returns the result of trivet recover. A pod's log mixes it with the lines of standard error.
func recoveryResult(r taskResult) apijson.Recovery {
	for line := range strings.Lines(r.output) {
		var result apijson.Recovery
		if json.Unmarshal([]byte(line), &result) == nil && result.Outcome != "" {
			return result
		}
	}
	return apijson.Recovery{Outcome: apijson.RecoveryFailed}
}

// compareLogs orders volumes by how recent their data is. Terms are comparable only within a cluster.
func compareLogs(a, b inspection) int {
	if a.cluster != b.cluster {
		return cmp.Compare(a.revision, b.revision)
	}
	return cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.index, b.index))
}

// chooseSurvivor returns the member to recover from. Without force, it refuses a choice that is known to lose more
// than necessary. If no member is named, it also refuses one that might.
func chooseSurvivor(found []inspection, named string, force bool) (string, error) {
	usable := slices.DeleteFunc(slices.Clone(found), func(in inspection) bool { return in.cluster == "" })
	if len(usable) == 0 {
		return "", errors.New("no volume has data that could be read: if all are lost, restore a backup into a new cluster")
	}
	latest := slices.MaxFunc(usable, compareLogs)
	i := slices.IndexFunc(usable, func(in inspection) bool { return in.id == cmp.Or(named, latest.id) })
	if i < 0 {
		return "", fmt.Errorf("%s has no usable data: did you mean %s?", named, latest.id)
	}
	chosen, intact := usable[i], 0
	for _, in := range found {
		switch {
		case named == "" && (in.unknown || in.cluster != "" && in.cluster != chosen.cluster):
			return "", fmt.Errorf("the volume of %s may have data that %s lacks: to give it up, run kubectl trivet recover %[2]s", in.id, chosen.id)
		case in.cluster == chosen.cluster && !in.damaged:
			intact++
		}
	}
	latestOwn := slices.MaxFunc(slices.DeleteFunc(usable, func(in inspection) bool { return in.cluster != chosen.cluster }), compareLogs)
	switch {
	case force:
	case intact > len(found)/2:
		return "", fmt.Errorf("%d of %d volumes have data, which is a quorum: find out from the logs why their members do not serve, or run kubectl trivet recover %s --force", intact, len(found), latestOwn.id)
	case compareLogs(chosen, latestOwn) < 0:
		return "", fmt.Errorf("%s has later data than %s: recover from it, or pass --force to lose that data", latestOwn.id, named)
	case compareLogs(chosen, latest) < 0:
		return "", fmt.Errorf("%s belongs to another cluster, which has a higher revision than that of %s: if %[2]s has the data that you want, pass --force to lose the other cluster's", latest.id, named)
	}
	return chosen.id, nil
}
