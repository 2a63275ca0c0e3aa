package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"trivet/internal/apijson"
)

// view is the membership as one ready member sees it.
type view struct {
	via     string // that member
	cluster string // the cluster's ID
	members map[string]apijson.Member
	pods    map[string]pod
}

func (v *view) has(id string) bool { return v.members[id].ID != "" }

// serves reports whether a member is a ready voter.
func (v *view) serves(id string) bool {
	m := v.members[id]
	return m.Role == "voter" && m.Healthy && m.Reason == "" && v.pods[id].ready()
}

// whyNotServing describes the first of the members that is not a ready voter, or returns "".
func (v *view) whyNotServing(ids []string) string {
	for _, id := range ids {
		switch p, exists := v.pods[id]; {
		case v.serves(id):
		case !exists:
			return id + " has no pod"
		case v.members[id].Healthy && v.members[id].Reason != "":
			return id + " is not ready: " + v.members[id].Reason
		default:
			return id + " is not a ready voter: " + p.describe()
		}
	}
	return ""
}

var errNoQuorum = errors.New("the cluster has no healthy quorum: see kubectl trivet status, and if a majority of the volumes is lost, kubectl trivet recover")

// survey asks the first of the given members that is ready and responds. If none is ready, it returns
// errNoQuorum, and a view that has only the pods.
func (c *cluster) survey(ctx context.Context, ids []string) (*view, error) {
	pods, err := c.pods(ctx)
	if err != nil {
		return nil, err
	}
	v := &view{pods: pods, members: map[string]apijson.Member{}}
	err = errNoQuorum
	for _, v.via = range ids {
		if !pods[v.via].ready() {
			continue
		}
		var out []byte
		if out, err = c.trivet(ctx, v.via, "cluster", "list", "--json"); err != nil {
			continue // a pod on a dead node looks ready for a while
		}
		var listed apijson.Cluster
		err = json.Unmarshal(out, &listed)
		v.cluster = listed.Cluster
		for _, m := range listed.Members {
			v.members[m.ID] = m
		}
		break
	}
	return v, err
}

// settleTime is how long a precondition may take to hold, so that an election does not fail a command.
const settleTime = 20 * time.Second

// awaitServing waits until all the members are ready voters.
func (c *cluster) awaitServing(ctx context.Context, limit time.Duration, ids []string) (v *view, err error) {
	err = c.await(ctx, limit, func() (string, error) {
		if v, err = c.survey(ctx, ids); err != nil && !errors.Is(err, errNoQuorum) {
			return "", err
		}
		return v.whyNotServing(ids), nil
	})
	return v, err
}

// remove returns nil only once the leader has confirmed that id is not a member, or no longer one.
func (c *cluster) remove(ctx context.Context, v *view, id string) error {
	out, err := c.trivet(ctx, v.via, "cluster", "remove", id, "--json")
	var response apijson.MemberChanged
	if json.Unmarshal(out, &response) == nil && response.ID == id { // the exit status is 1 for an unknown member
		return nil
	}
	return errors.Join(fmt.Errorf("the cluster has not confirmed the removal of %s, so its volume is kept", id), err)
}

// checkKnown returns an error if a pod is neither a member, nor being added to this cluster or removed from it. If
// all initial members lose their volumes, they bootstrap an empty cluster, and such pods have the last copies of the data.
func (v *view) checkKnown(id string, j joins) error {
	if v.has(id) || j.begun(id) && string(j[id+clusterSuffix]) == v.cluster {
		return nil
	}
	return fmt.Errorf("%s is not a member, so its volume may have data that the cluster lacks: to keep only that data, run kubectl trivet recover %[1]s, and to delete it, run kubectl trivet replace %[1]s --force", id)
}

func claimOf(id string) string { return "data-" + id }

// volumes returns the PersistentVolumeClaims that the given members have, by member.
func (c *cluster) volumes(ctx context.Context, ids []string) (map[string]metadata, error) {
	claims, err := list[object](ctx, c, "pvc", "") // a claim that was created by hand has no label
	volumes := map[string]metadata{}
	for _, claim := range claims {
		if i := slices.IndexFunc(ids, func(id string) bool { return claimOf(id) == claim.Metadata.Name }); i >= 0 {
			volumes[ids[i]] = claim.Metadata
		}
	}
	return volumes, err
}

// deleteVolume deletes a member's volume and pod, once the cluster has confirmed that it is removed. It does
// nothing if that volume is gone, even if another has its name.
func (c *cluster) deleteVolume(ctx context.Context, v *view, id string, volume metadata) error {
	if now, err := get[object](ctx, c, "pvc", volume.Name); err != nil || now == nil || now.Metadata.UID != volume.UID {
		return err
	}
	if err := c.remove(ctx, v, id); err != nil {
		return err
	}
	c.step("deleting the volume %s", volume.Name)
	if err := c.delete(ctx, "pvc/"+volume.Name, "pod/"+id); err != nil {
		return err
	}
	return c.awaitDeletion(ctx, "pvc", volume)
}
