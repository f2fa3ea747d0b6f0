// How far handlers are. The reports of one connection leave together, four times a second at most, and the newest of each lease counts.

package qwerq

import "time"

const (
	// The shortest time between two rounds of reports.
	progressPause = 250 * time.Millisecond
	// As much as the broker keeps of a report's text.
	progressTextBytesMax = 256
)

// Progress is how far a handler is.
type Progress struct {
	// Percent is from 0 to 100.
	Percent int
	// Text says what the handler does now; at most 256 bytes.
	Text string
}

// Progress says how far the work is, for Status. Call it as often as you like: the newest report leaves within 250 ms. It is not stored, and it
// changes nothing after the lease has ended. The percent is kept from 0 to 100. The only error is ErrUnsupported, if the broker is too old.
func (d *Delivery) Progress(percent int, text string) error {
	if d.lease == nil {
		return nil
	}
	report := Progress{min(max(percent, 0), 100), cutText(text, progressTextBytesMax)}
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	s := d.lease.session
	if !s.agreed.v011 {
		return unsupported("progress", false)
	}
	if !d.lease.held {
		return nil
	}
	if len(s.reports) == 0 {
		d.client.ring()
	}
	s.reports[d.lease] = report
	return nil
}

// sayReports sends the reports that wait, if they are due. Under the client's lock.
func (s *session) sayReports(now time.Time) {
	if len(s.reports) == 0 || now.Before(s.reportsDue) {
		return
	}
	s.reportsDue = now.Add(progressPause)
	for l := range s.reports {
		s.sayReport(l)
	}
}

// sayReport sends the report of a lease, if one waits. Under the client's lock.
func (s *session) sayReport(l *lease) {
	if report, waits := s.reports[l]; waits {
		delete(s.reports, l)
		s.put(opProgress, 0, marshal(&wireProgress{LeaseID: l.id, Percent: uint32(report.Percent), Text: report.Text}))
	}
}
