// Package admincmd implements the administrative commands: cluster, status, ready, doctor, cert, token
// and recover.
package admincmd
