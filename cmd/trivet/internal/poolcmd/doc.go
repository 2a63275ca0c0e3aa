// Package poolcmd implements trivet pool, which manages service pools, runs their instances and keeps
// HAProxy in sync with them.
package poolcmd
