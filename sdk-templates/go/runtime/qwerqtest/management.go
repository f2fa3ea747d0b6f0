// The pauses, counts and schedules of a Broker. Schedules are stored, but never run. Every function
// here needs the broker's lock.

package qwerqtest

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// management holds the handlers of these requests. Each returns the opcode and payload of its
// reply.
var management = map[byte]func(*Broker, fields) (byte, []byte){
	opControl:        (*Broker).control,
	opControlsGet:    (*Broker).controls,
	opQueueInfo:      (*Broker).queueInfo,
	opScheduleCreate: (*Broker).upsertSchedule,
	opScheduleInfo:   (*Broker).scheduleInfo,
	opScheduleList:   (*Broker).listSchedules,
	opScheduleDelete: (*Broker).deleteSchedule,
}

// pause is the target of a pause. The empty group means all groups.
type pause struct {
	queue, group, lane string
	hasLane            bool
}

func (b *Broker) isPaused(s *stored, group string) bool {
	for p := range b.pauses {
		if p.queue == s.Queue && (p.group == "" || p.group == group) && (!p.hasLane || p.lane == s.Lane) {
			return true
		}
	}
	return false
}

func (b *Broker) control(m fields) (byte, []byte) {
	target := pause{m.text(1), m.text(2), m.text(3), m.has(3)}
	if m.has(4) {
		b.pauses[target] = true
	} else {
		delete(b.pauses, target)
	}
	return opControlled, nil
}

func (b *Broker) controls(m fields) (byte, []byte) {
	controls := text(nil, 1, m.text(1))
	if b.pauses[pause{queue: m.text(1)}] {
		controls = bytes(controls, 2, nil)
	}
	return opControls, controls
}

// queueInfo reports the counts of the queue's first group.
func (b *Broker) queueInfo(m fields) (byte, []byte) {
	queue := m.text(1)
	source, isDeadLetterQueue := strings.CutSuffix(queue, ".dlq")
	counts, depth := map[string]uint64{}, uint64(0)
	for s := range b.withCopies() {
		if s.Queue == queue && s.group == "" {
			counts[s.state]++
		}
		if isDeadLetterQueue && s.Queue == source && s.state == deadLetter {
			depth++
		}
	}

	depth += counts[waiting] + counts[delayed] + counts[snoozed] + counts[inFlight]
	info := number(text(nil, 1, queue), 3, depth)
	info = number(info, 5, counts[waiting])
	info = number(info, 6, counts[delayed])
	info = number(info, 7, counts[snoozed])
	return opQueueInfoResponse, number(info, 8, counts[inFlight])
}

func (b *Broker) upsertSchedule(m fields) (byte, []byte) {
	queue, name := m.text(1), m.text(2)
	info := text(text(nil, 1, queue), 2, name)
	info = number(text(info, 3, m.text(3)), 4, m.number(4))
	info = text(info, 5, cmp.Or(m.text(5), "UTC"))
	info = text(info, 6, cmp.Or(m.text(6), "last"))
	info = bytes(info, 7, scheduledItem(m))
	info = number(info, 20, m.number(14))
	info = number(info, 21, m.number(15))
	if b.schedules[queue] == nil {
		b.schedules[queue] = map[string][]byte{}
	}
	b.schedules[queue][name] = info
	return opScheduleInfoResponse, info
}

// scheduledItem returns the PublishItem that a ScheduleSet describes.
func scheduledItem(m fields) []byte {
	item := text(bytes(nil, 1, m.bytes(7)), 9, m.text(11))
	for _, header := range m.all(8) {
		item = bytes(item, 2, header)
	}
	if m.has(12) {
		item = present(item, 10, m.number(12)) // priority
	}
	if m.has(13) {
		item = present(item, 7, m.number(13)) // ttl_ms
	}

	orderingKey := m.text(2)
	if m.has(10) {
		orderingKey = m.text(10)
	}
	return text(item, 3, orderingKey)
}

func (b *Broker) scheduleInfo(m fields) (byte, []byte) {
	info, ok := b.schedules[m.text(1)][m.text(2)]
	if !ok {
		return opError, refusal(codeScheduleNotFound, "schedule-not-found", "the queue has no schedule "+m.text(2))
	}
	return opScheduleInfoResponse, info
}

func (b *Broker) listSchedules(m fields) (byte, []byte) {
	schedules := b.schedules[m.text(1)]
	var list []byte
	for _, name := range slices.Sorted(maps.Keys(schedules)) {
		list = bytes(list, 1, schedules[name])
	}
	return opScheduleListResponse, list
}

func (b *Broker) deleteSchedule(m fields) (byte, []byte) {
	if op, refused := b.scheduleInfo(m); op == opError {
		return op, refused
	}
	delete(b.schedules[m.text(1)], m.text(2))
	return opDone, nil
}
