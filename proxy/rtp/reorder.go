package rtp

import "time"

const (
	// reorderSlots is the number of packets that may wait for a missing one.
	reorderSlots = 64
	// reorderTimeout is how long a ReorderBuffer holds packets while it waits for a missing one. It exceeds typical
	// reordering, and is short enough that a lost audio packet causes no audible stall.
	reorderTimeout = 100 * time.Millisecond
)

// A ReorderBuffer sorts the RTP packets of one track by sequence number. It checks for timeouts only when a packet
// arrives. The zero value is ready to use. It is not safe for concurrent use, and does not allocate once each slot has
// been used.
type ReorderBuffer struct {
	started bool
	next    uint16 // the next sequence number to deliver
	held    [reorderSlots][]byte
	has     [reorderSlots]bool
	count   int
	since   time.Time // when the wait for next began
	lost    int       // packets given up during the current Push
}

// Push adds pkt, and calls deliver for each packet that is now in order. It drops duplicates and late packets. It
// returns the number of packets that it has given up as lost.
func (o *ReorderBuffer) Push(pkt []byte, now time.Time, deliver func(pkt []byte)) (lost int) {
	o.lost = 0
	o.push(pkt, now, deliver)
	return o.lost
}

// maxLossGap is the largest gap in RTP sequence numbers that counts as packet loss. A larger one means that the source
// has restarted its sequence numbers.
const maxLossGap = 1 << 12

func (o *ReorderBuffer) push(pkt []byte, now time.Time, deliver func(pkt []byte)) {
	seq := Seq(pkt)
	ahead := int16(seq - o.next)
	switch {
	case !o.started || ahead >= reorderSlots || ahead < -4*reorderSlots: // a restart, or heavy loss
		o.flush(deliver)
		if gap := seq - o.next; o.started && gap < maxLossGap {
			o.lost += int(gap)
		}
		o.started, o.next = true, seq
	case ahead < 0:
		return
	case ahead > 0:
		o.hold(seq, pkt, now)
		if now.Sub(o.since) > reorderTimeout {
			o.skipGap(deliver)
			o.since = now // the next gap gets a full timeout
		}
		return
	}
	deliver(pkt)
	o.next++
	o.deliverReady(deliver)
	o.since = now
}

func (o *ReorderBuffer) hold(seq uint16, pkt []byte, now time.Time) {
	i := seq % reorderSlots
	if o.has[i] {
		return // duplicate
	}
	if o.count++; o.count == 1 {
		o.since = now
	}
	o.held[i], o.has[i] = append(o.held[i][:0], pkt...), true
}

// deliverReady calls deliver for each buffered packet in order, up to the next missing sequence number.
func (o *ReorderBuffer) deliverReady(deliver func(pkt []byte)) {
	for i := o.next % reorderSlots; o.has[i]; i = o.next % reorderSlots {
		deliver(o.held[i])
		o.has[i] = false
		o.count--
		o.next++
	}
}

// skipGap stops waiting for the packets that are missing before the next buffered one. It counts them as lost, and
// delivers the packets that are then in order.
func (o *ReorderBuffer) skipGap(deliver func(pkt []byte)) {
	for o.count > 0 && !o.has[o.next%reorderSlots] {
		o.next++
		o.lost++
	}
	o.deliverReady(deliver)
}

func (o *ReorderBuffer) flush(deliver func(pkt []byte)) {
	for o.count > 0 {
		o.skipGap(deliver)
	}
}
