// Package secretkeys marks calls whose keys contain secrets, such as session tokens. The client leaves those keys out
// of the calls' errors, and out of what it reports to Config.OnCall.
package secretkeys
