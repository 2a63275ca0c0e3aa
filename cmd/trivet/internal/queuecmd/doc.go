// Package queuecmd implements the trivet queue commands.
package queuecmd
