// Package watch delivers the store's changes to watchers. It only reads the store's history, and none of its own
// state is replicated.
//
// # From a change to a frame
//
// The writer calls Hub.Publish under the store's write lock, before compaction clears any Prev, and before the new
// revisions are visible. For each change, it finds the groups whose range contains the key (index.go), and
// links one frame per revision to each. Large revisions take another path (large.go). Watchers are woken
// only after the lock is released. Therefore:
//
//   - A frame never contains an uncommitted or undone change, because failed commands are undone before
//     Publish.
//   - A reader that sees revision R finds all frames up to R linked. A watcher that loads the revision and then
//     finds no next frame has returned everything up to that revision. Through relies on this.
//
// The writer never waits for a slow watcher. It takes Hub.mu, which watchers hold only while they open or close, or
// while they also hold the store's read lock. It also takes each group's mu, which is held for a few
// instructions.
//
// # From a frame to a watcher
//
// A watcher is only a position: a link in its group's chain of frames while it keeps up, and otherwise a
// revision. If its next frames are dropped from the chain, it reads the history (catchup.go) until it has
// caught up.
package watch
