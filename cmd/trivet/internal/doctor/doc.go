// Package doctor checks whether a host is suitable for a cluster member.
//
// Each finding has a measurement, its threshold and, if that is exceeded, a remedy. Checks that cannot
// run are omitted or report why.
package doctor
