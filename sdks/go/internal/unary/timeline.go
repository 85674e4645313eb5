package unary

import "time"

// This file has the times that follow from a lease's validity: when the client extends the lease, asks another server
// and gives the lease up. With one frozen and one healthy replica, they must leave time for the healthy one to answer.
// docs/internals/clients.md draws them and links to the limits of that rule.

const (
	minExtendPatience = 100 * time.Millisecond
	maxExtendPatience = 3 * time.Second
)

// ExtensionDelay returns the time until the next extension.
func ExtensionDelay(remaining time.Duration) time.Duration { return remaining / 3 }

// ExtensionPatience returns how long a server may be silent before the next one is asked too. expected is how long
// answers take at present, so that servers that are all slow do not get each call twice.
func ExtensionPatience(remaining, expected time.Duration) time.Duration {
	usual := max(minExtendPatience, min(remaining/4, maxExtendPatience))
	return max(usual, min(2*expected, remaining/2))
}
