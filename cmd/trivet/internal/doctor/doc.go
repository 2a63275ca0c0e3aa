// Package doctor checks whether a host is suitable for a cluster member.
//
// A typical finding has a measurement, its threshold and, if the check fails, a remedy. Checks that cannot run
// are omitted or report why.
package doctor
