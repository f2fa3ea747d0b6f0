// Finds a broker that becomes ready while a round of attempts waits for a silent address.

package qwerq

import (
	"context"
	"slices"
	"time"
)

// The delay before each probe of an address. Most rounds end before the first one.
const probeInterval = 500 * time.Millisecond

// connectWithProbes is like connect, but also dials each address on its own while the round lasts.
func (c *Client) connectWithProbes(ctx context.Context, leader string) (*link, error) {
	known := slices.Compact(slices.Sorted(slices.Values(append([]string{leader}, c.settings.addresses...))))
	if len(known) == 1 {
		return c.connect(ctx, leader)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probed := make(chan *link, len(known))
	for _, address := range known {
		go func() {
			found := c.probe(ctx, address)
			probed <- found
			if found != nil {
				cancel()
			}
		}()
	}
	first, err := c.connect(ctx, leader)
	cancel()

	for range known {
		found := <-probed
		if first == nil && found != nil {
			first, err = found, nil
		} else if found != nil {
			found.conn.Close()
		}
	}
	return first, err
}

// probe dials until the address accepts. It returns nil after a refusal, or when ctx is done.
func (c *Client) probe(ctx context.Context, address string) *link {
	for {
		select {
		case <-time.After(probeInterval):
		case <-ctx.Done():
			return nil
		}
		found, err := c.connectTo(ctx, c.settings.connectTimeout, address)
		if err == nil || isRefusal(err) {
			return found
		}
	}
}
