package access

// NameOf returns the name that a caller's resources are charged to: empty if it has no token.
func NameOf(caller *Token) string {
	if caller == nil {
		return ""
	}
	return caller.Name
}
