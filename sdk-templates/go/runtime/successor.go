// Failover detection. A paused or partitioned leader does not close its connections, so the client
// looks for a new leader while the current one is silent.

package qwerq

import (
	"context"
	"slices"
	"time"
)

const (
	// How long the leader may be silent, while traffic is expected, before the client probes it.
	askAfter = time.Second
	// Interval between searches for a new leader.
	lookAgain = 250 * time.Millisecond
	// How long a node may take to answer before others are asked.
	soon = time.Second
)

// askWhoIsThere probes the leader with CLUSTER_STATUS. Any frame proves it alive, and the reply
// lists the other nodes. The caller must hold Client.mu.
func (s *session) askWhoIsThere() {
	s.question, s.unanswered = s.client.nextRequest(), true
	s.put(opClusterStatus, s.question, nil)
}

func (s *session) onWhoIsThere(f frame) error {
	var status wireClusterStatusResponse
	if err := f.decode(opClusterStatusResponse, &status); err != nil {
		return err
	}
	s.others = nil
	for _, member := range status.Members {
		if member.ID != status.NodeID && member.ClientAddress != "" {
			s.others = append(s.others, member.ClientAddress)
		}
	}
	return nil
}

// watch looks for a new leader whenever this one does not answer. It ends with the context, or when
// it has found one.
func (s *session) watch(ctx context.Context) {
	ticker := time.NewTicker(lookAgain)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		link := s.client.firstOf(ctx, s.successors(time.Now()))
		if link == nil {
			continue
		}
		s.client.mu.Lock()
		isGone := s.unanswered && ctx.Err() == nil
		if isGone {
			s.successor = link
		}
		s.client.mu.Unlock()
		if isGone {
			s.conn.Close()
			return
		}
		link.conn.Close()
	}
}

// successors probes a silent leader, and returns the addresses to try if the probe is unanswered.
func (s *session) successors(now time.Time) []string {
	c := s.client
	c.mu.Lock()
	defer c.mu.Unlock()
	expects := len(s.sent) > 0 || len(c.subscriptions) > 0
	if !expects || s.draining || now.Sub(s.heardAt) < askAfter {
		return nil
	}
	if !s.unanswered {
		s.askWhoIsThere()
		c.ring()
		return nil
	}
	return elsewhere(c.settings.addresses, s.address, s.others)
}

// elsewhere returns the other nodes' addresses. Advertised addresses may be unreachable from
// outside the cluster's network, so a client connected through a seed also tries its other seeds.
// Otherwise seeds are skipped, because one may be an alias of the current node.
func elsewhere(seeds []string, here string, told []string) []string {
	if !slices.Contains(seeds, here) {
		return told
	}
	var others []string
	for _, address := range slices.Concat(seeds, told) {
		if address != here && !slices.Contains(others, address) {
			others = append(others, address)
		}
	}
	return others
}

// firstOf dials all addresses concurrently and returns the first link, or nil. Only a leader
// accepts clients.
func (c *Client) firstOf(ctx context.Context, addresses []string) *link {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	links := make(chan *link, len(addresses))
	for _, address := range addresses {
		go func() {
			// On failure, l is nil.
			l, _ := c.connectTo(ctx, soon, address)
			links <- l
		}()
	}
	var first *link
	for range addresses {
		switch l := <-links; {
		case l == nil:
		case first == nil:
			first = l
			cancel()
		default:
			l.conn.Close()
		}
	}
	return first
}
