package peer

import "regexp"

var idPattern = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// ValidID reports whether a string is a valid member ID.
func ValidID(id string) bool { return idPattern.MatchString(id) }
