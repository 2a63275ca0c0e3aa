// Package admincmd implements the administrative commands: cluster, status, ready, doctor, cert, token, quota
// and recover.
package admincmd
