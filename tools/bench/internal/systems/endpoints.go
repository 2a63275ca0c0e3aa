package systems

import "fmt"

// Endpoints returns the URLs of a Trivet or PostgreSQL cluster, for workloads that need more than a
// Caller offers. It returns nil for other systems.
func Endpoints(c Cluster) (urls []string) {
	switch c := c.(type) {
	case *trivetCluster:
		for _, port := range c.api {
			urls = append(urls, fmt.Sprintf("http://127.0.0.1:%d", port))
		}
	case *pgCluster:
		urls = []string{c.url}
	}
	return urls
}
