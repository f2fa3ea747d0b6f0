// Progress reports. Each connection sends the latest report per lease, at most four times a second.

package qwerq

import "time"

const (
	// The shortest time between two rounds of reports.
	progressPause = 250 * time.Millisecond
	// The broker's limit on a report's text.
	progressTextBytesMax = 256
)

// Progress is a handler's progress report.
type Progress struct {
	// Percent is the completed share of the work, from 0 to 100.
	Percent int
	// Text describes the current step, in at most 256 bytes.
	Text string
}

// Progress reports the handler's progress, which others can read with [Client.Status]. It can be
// called frequently: only the latest report is sent, within 250 milliseconds. Percent is clamped to
// the range 0 to 100. Reports are not persisted, and are ignored after the lease ends. The error is
// always nil.
func (d *Delivery) Progress(percent int, text string) error {
	if d.lease == nil {
		return nil
	}
	report := Progress{min(max(percent, 0), 100), cutText(text, progressTextBytesMax)}
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	s := d.lease.session
	if !d.lease.held {
		return nil
	}
	if len(s.reports) == 0 {
		d.client.ring()
	}
	s.reports[d.lease] = report
	return nil
}

// sendReports sends the reports that wait, if they are due. The caller must hold Client.mu.
func (s *session) sendReports(now time.Time) {
	if len(s.reports) == 0 || now.Before(s.reportsDue) {
		return
	}
	s.reportsDue = now.Add(progressPause)
	for l := range s.reports {
		s.sendReport(l)
	}
}

// sendReport sends the report of a lease, if one waits. The caller must hold Client.mu.
func (s *session) sendReport(l *lease) {
	if report, waits := s.reports[l]; waits {
		delete(s.reports, l)
		s.put(opProgress, 0, marshal(&wireProgress{LeaseID: l.id, Percent: uint32(report.Percent), Text: report.Text}))
	}
}
