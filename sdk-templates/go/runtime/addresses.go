// Chooses the address to dial next: the known leader, then each seed once in random order. Does no
// I/O.

package qwerq

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
)

// Maximum redirects per round, which prevents redirect loops.
const hopsMax = 3

// route is one round through the addresses.
type route struct {
	waiting []string
	dialled []string
	hops    int
}

// newRoute begins with the leader, if there is one.
func newRoute(leader string, seeds []string) *route {
	seeds = slices.Clone(seeds)
	rand.Shuffle(len(seeds), func(i, j int) { seeds[i], seeds[j] = seeds[j], seeds[i] })
	if leader != "" {
		seeds = append([]string{leader}, seeds...)
	}
	r := &route{}
	for _, address := range seeds {
		if !slices.Contains(r.waiting, address) {
			r.waiting = append(r.waiting, address)
		}
	}
	return r
}

func (r *route) next() (address string, ok bool) {
	if len(r.waiting) == 0 {
		return "", false
	}
	address, r.waiting = r.waiting[0], r.waiting[1:]
	r.dialled = append(r.dialled, address)
	return address, true
}

// redirect dials leader next, unless it was already tried or the redirect limit is reached.
func (r *route) redirect(leader string) {
	if r.hops >= hopsMax || slices.Contains(r.dialled, leader) {
		return
	}
	r.hops++
	others := slices.DeleteFunc(r.waiting, func(address string) bool { return address == leader })
	r.waiting = append([]string{leader}, others...)
}

// addressesOf splits a comma-separated address list.
func addressesOf(list string) []string {
	var addresses []string
	for _, address := range strings.Split(list, ",") {
		if address = strings.TrimSpace(address); address != "" {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

var errCredentials = errors.New("an address may contain no user, password or query; use HOST:PORT, and set the token in QWERQ_AUTH_TOKEN")

// hasCredentials reports whether an address has a user, a password or a query.
func hasCredentials(address string) bool { return strings.ContainsAny(address, "@?") }
