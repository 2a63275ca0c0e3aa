// Package diskguard keeps a member within its disk, and decides when it takes a snapshot.
package diskguard
