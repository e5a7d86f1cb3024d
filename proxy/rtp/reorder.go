package rtp

import "time"

const (
	// orderRoom is how many packets may wait for one that is missing.
	reorderSlots = 64
	// orderTime is how long they do, at most: longer than packets overtake each other, and short
	// enough that a lost packet of sound is not heard as a pause of all.
	reorderTimeout = 100 * time.Millisecond
)

// An Order brings packets that came as datagrams back into the order of their numbers. One that is
// missing is waited for, while others of its track come. The zero value is ready. It is for one
// goroutine, and allocates nothing once its room is used.
type ReorderBuffer struct {
	started bool
	next    uint16 // the number that is due
	held    [reorderSlots][]byte
	has     [reorderSlots]bool
	count   int
	since   time.Time // when the first of those held came
	lost    int       // packets that were given up in this call of Take
}

// Take gives pkt, and what has waited for it, to give, in order. What comes twice, or too late, is dropped. It returns how
// many packets are waited for no more.
func (o *ReorderBuffer) Push(pkt []byte, now time.Time, deliver func(pkt []byte)) (lost int) {
	o.lost = 0
	o.push(pkt, now, deliver)
	return o.lost
}

// newNumbering is how many packets may be missing at once. Beyond that a source numbers anew.
const maxLossGap = 1 << 12

func (o *ReorderBuffer) push(pkt []byte, now time.Time, deliver func(pkt []byte)) {
	seq := Seq(pkt)
	ahead := int16(seq - o.next)
	switch {
	case !o.started || ahead >= reorderSlots || ahead < -4*reorderSlots: // it numbers anew, or much is lost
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
			o.since = now // the next one that is missing has its time, too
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
		return // it came twice
	}
	if o.count++; o.count == 1 {
		o.since = now
	}
	o.held[i], o.has[i] = append(o.held[i][:0], pkt...), true
}

// run gives what is due and there.
func (o *ReorderBuffer) deliverReady(deliver func(pkt []byte)) {
	for i := o.next % reorderSlots; o.has[i]; i = o.next % reorderSlots {
		deliver(o.held[i])
		o.has[i] = false
		o.count--
		o.next++
	}
}

// skip gives up what is missing before the next packet that is there.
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
