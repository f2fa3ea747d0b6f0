// The position of a stream reader without a group, and the warnings that come with deliveries.

package qwerq

import "fmt"

// notePosition records where a reader resumes if it reconnects before its next message. The caller
// must hold Client.mu.
func (s *Subscription) notePosition(ack *wireConsumeAck) {
	if s.serve || s.options.tail || ack.Group != "" || ack.StartOffset == nil {
		return
	}

	requested := s.toWire().StartAt
	if requested != nil && requested.Offset != nil && ack.EndOffset != nil && *requested.Offset > *ack.EndOffset {
		const text = "it expected offset %d, and continues at %d; if the stream was restored or recreated, rebuild the reader's state"
		why := fmt.Sprintf(text, *requested.Offset, *ack.StartOffset)
		s.client.reportBeforeClose(line{event: "a reader resumes beyond the end of the stream", queue: s.queue, why: why})
	}
	s.position = &wireStartAt{Offset: ack.StartOffset}
}

// logDelivery reports a gap before a delivery, and the broker's warning about it.
func logDelivery(report func(line), queue string, d *wireDelivered) {
	if d.Skipped > 0 {
		why := fmt.Sprintf("skipped %d before offset %d; raise its retention limits, or consume faster", d.Skipped, d.Seq)
		report(line{event: "the stream deleted messages before this consumer read them", queue: queue, why: why})
	}
	if d.Warning != "" {
		report(brokerWarning(queue, d.Warning))
	}
}
