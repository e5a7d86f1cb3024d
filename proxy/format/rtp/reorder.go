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
func (b *ReorderBuffer) Push(pkt []byte, now time.Time, deliver func(pkt []byte)) (lost int) {
	b.lost = 0
	b.push(pkt, now, deliver)
	return b.lost
}

// maxLossGap is the largest gap in RTP sequence numbers that counts as packet loss. A larger one means that the source
// has restarted its sequence numbers.
const maxLossGap = 1 << 12

func (b *ReorderBuffer) push(pkt []byte, now time.Time, deliver func(pkt []byte)) {
	seq := Seq(pkt)
	ahead := int16(seq - b.next)
	switch {
	case !b.started || ahead >= reorderSlots || ahead < -4*reorderSlots: // a restart, or heavy loss
		b.flush(deliver)
		if gap := seq - b.next; b.started && gap < maxLossGap {
			b.lost += int(gap)
		}
		b.started, b.next = true, seq
	case ahead < 0:
		return
	case ahead > 0:
		b.hold(seq, pkt, now)
		if now.Sub(b.since) > reorderTimeout {
			b.skipGap(deliver)
			b.since = now // the next gap gets a full timeout
		}
		return
	}
	deliver(pkt)
	b.next++
	b.deliverReady(deliver)
	b.since = now
}

func (b *ReorderBuffer) hold(seq uint16, pkt []byte, now time.Time) {
	i := seq % reorderSlots
	if b.has[i] {
		return // duplicate
	}
	if b.count++; b.count == 1 {
		b.since = now
	}
	b.held[i], b.has[i] = append(b.held[i][:0], pkt...), true
}

// deliverReady calls deliver for each buffered packet in order, up to the next missing sequence number.
func (b *ReorderBuffer) deliverReady(deliver func(pkt []byte)) {
	for i := b.next % reorderSlots; b.has[i]; i = b.next % reorderSlots {
		deliver(b.held[i])
		b.has[i] = false
		b.count--
		b.next++
	}
}

// skipGap stops waiting for the packets that are missing before the next buffered one. It counts them as lost, and
// delivers the packets that are then in order.
func (b *ReorderBuffer) skipGap(deliver func(pkt []byte)) {
	for b.count > 0 && !b.has[b.next%reorderSlots] {
		b.next++
		b.lost++
	}
	b.deliverReady(deliver)
}

func (b *ReorderBuffer) flush(deliver func(pkt []byte)) {
	for b.count > 0 {
		b.skipGap(deliver)
	}
}
