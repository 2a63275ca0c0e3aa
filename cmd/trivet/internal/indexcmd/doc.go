// Package indexcmd implements the trivet index commands.
package indexcmd
