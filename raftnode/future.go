package raftnode

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// awaitFuture returns the error of a future, or raft.ErrRaftShutdown once raft has stopped.
//
// raft never completes the future of an entry that is committed but not applied at shutdown. Its futures have
// an exported ShutdownCh field for that case, but raft leaves it unset. awaitFuture sets it by reflection,
// because the futures' types are unexported.
func (n *Node) awaitFuture(f raft.Future) error {
	if stopped := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh"); stopped.CanSet() {
		stopped.Set(reflect.ValueOf(n.raftStopped))
	}
	return f.Error()
}
