package main

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// joins is the data of the Secret NAME-join. The key ID has a member's join token, which its pod reads. The key
// ID.state records how far the plugin got with that member:
//
//	leaving       it may have been removed, and its volume is the old one
//	joining UID   it has been removed, and any volume but the one with this UID is new
//
// A second run therefore never deletes the volume with which a member is already joining. The key ID.cluster has
// the ID of the cluster in which that state was recorded.
type joins map[string][]byte

const (
	stateSuffix   = ".state"
	clusterSuffix = ".cluster"
	stateLeaving  = "leaving"
	stateJoining  = "joining "
)

func (j joins) begun(id string) bool { return j[id+stateSuffix] != nil }

// isNew reports whether a volume was created after the member's removal.
func (j joins) isNew(id string, volume metadata) bool {
	old, joining := strings.CutPrefix(string(j[id+stateSuffix]), stateJoining)
	return joining && volume.UID != old
}

// old returns the volumes that are not new.
func (j joins) old(volumes map[string]metadata) map[string]metadata {
	old := maps.Clone(volumes)
	maps.DeleteFunc(old, j.isNew)
	return old
}

func (c *cluster) joinSecret() string { return c.name + "-join" }

func (c *cluster) joins(ctx context.Context) (joins, error) {
	s, err := get[secret](ctx, c, "secret", c.joinSecret())
	if s == nil {
		return nil, err
	}
	return s.Data, err
}

// updateJoins sets keys, and deletes those whose value is nil. It deletes the Secret with its last key.
func (c *cluster) updateJoins(ctx context.Context, changes joins) error {
	s := newSecret(c.joinSecret())
	if old, err := get[secret](ctx, c, "secret", c.joinSecret()); err != nil {
		return err
	} else if old != nil {
		s.Metadata = old.Metadata
		maps.Copy(s.Data, old.Data)
	}
	maps.Copy(s.Data, changes)
	maps.DeleteFunc(s.Data, func(_ string, value []byte) bool { return value == nil })
	if len(s.Data) == 0 {
		return c.delete(ctx, "secret/"+c.joinSecret())
	}
	return c.save(ctx, s)
}

// recordJoin sets a member's state, and deletes its token.
func (c *cluster) recordJoin(ctx context.Context, v *view, id, state string) error {
	return c.updateJoins(ctx, joins{id: nil, id + stateSuffix: []byte(state), id + clusterSuffix: []byte(v.cluster)})
}

// forgetJoins deletes the members' tokens and states.
func (c *cluster) forgetJoins(ctx context.Context, ids ...string) error {
	changes := joins{}
	for _, id := range ids {
		changes[id], changes[id+stateSuffix], changes[id+clusterSuffix] = nil, nil, nil
	}
	return c.updateJoins(ctx, changes)
}

// retire removes a member, and keeps its volume.
func (c *cluster) retire(ctx context.Context, v *view, id string) error {
	c.step("removing %s from the cluster", id)
	if err := c.recordJoin(ctx, v, id, stateLeaving); err != nil {
		return err
	}
	return c.remove(ctx, v, id)
}

// admit prepares a pod that is not a member to join: it deletes the old volume, if there is one, and issues a
// join token. The token comes last, so that the pod cannot join with a volume that is about to be deleted.
func (c *cluster) admit(ctx context.Context, v *view, id string, old metadata) error {
	if err := c.recordJoin(ctx, v, id, stateJoining+old.UID); err != nil {
		return err
	}
	if old.UID != "" {
		if err := c.deleteVolume(ctx, v, id, old); err != nil {
			return err
		}
	}
	if !c.secured() {
		return nil
	}
	c.step("issuing a join token for %s", id)
	token, err := c.trivet(ctx, v.via, "token", "join")
	if err != nil {
		return err
	}
	if err := c.updateJoins(ctx, joins{id: token}); err != nil {
		return err
	}
	return c.delete(ctx, "pod/"+id) // an existing pod would see the token only after minutes of backoff
}

// deletions describes the deletion of volumes for a confirmation.
func deletions(volumes map[string]metadata) string {
	var names []string
	for _, id := range slices.Sorted(maps.Keys(volumes)) {
		names = append(names, volumes[id].Name)
	}
	if len(names) == 0 {
		return "No volume will be deleted."
	}
	return "These volumes will be DELETED: " + strings.Join(names, ", ") + "."
}
