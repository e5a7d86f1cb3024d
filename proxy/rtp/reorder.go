package rtp

import "time"

const (
	// orderRoom is how many packets may wait for one that is missing.
	orderRoom = 64
	// orderTime is how long they do, at most: longer than packets overtake each other, and short
	// enough that a lost packet of sound is not heard as a pause of all.
	orderTime = 100 * time.Millisecond
)

// An Order brings packets that came as datagrams back into the order of their numbers. One that is
// missing is waited for, while others of its track come. The zero value is ready. It is for one
// goroutine, and allocates nothing once its room is used.
type ReorderBuffer struct {
	begun bool
	next  uint16 // the number that is due
	held  [orderRoom][]byte
	has   [orderRoom]bool
	count int
	since time.Time // when the first of those held came
	lost  int       // packets that were given up in this call of Take
}

// Take gives pkt, and what has waited for it, to give, in order. What comes twice, or too late, is dropped. It returns how
// many packets are waited for no more.
func (o *ReorderBuffer) Push(pkt []byte, now time.Time, give func(pkt []byte)) (lost int) {
	o.lost = 0
	o.take(pkt, now, give)
	return o.lost
}

// newNumbering is how many packets may be missing at once. Beyond that a source numbers anew.
const newNumbering = 1 << 12

func (o *ReorderBuffer) take(pkt []byte, now time.Time, give func(pkt []byte)) {
	seq := Seq(pkt)
	ahead := int16(seq - o.next)
	switch {
	case !o.begun || ahead >= orderRoom || ahead < -4*orderRoom: // it numbers anew, or much is lost
		o.flush(give)
		if gap := seq - o.next; o.begun && gap < newNumbering {
			o.lost += int(gap)
		}
		o.begun, o.next = true, seq
	case ahead < 0:
		return
	case ahead > 0:
		o.hold(seq, pkt, now)
		if now.Sub(o.since) > orderTime {
			o.skip(give)
			o.since = now // the next one that is missing has its time, too
		}
		return
	}
	give(pkt)
	o.next++
	o.run(give)
	o.since = now
}

func (o *ReorderBuffer) hold(seq uint16, pkt []byte, now time.Time) {
	i := seq % orderRoom
	if o.has[i] {
		return // it came twice
	}
	if o.count++; o.count == 1 {
		o.since = now
	}
	o.held[i], o.has[i] = append(o.held[i][:0], pkt...), true
}

// run gives what is due and there.
func (o *ReorderBuffer) run(give func(pkt []byte)) {
	for i := o.next % orderRoom; o.has[i]; i = o.next % orderRoom {
		give(o.held[i])
		o.has[i] = false
		o.count--
		o.next++
	}
}

// skip gives up what is missing before the next packet that is there.
func (o *ReorderBuffer) skip(give func(pkt []byte)) {
	for o.count > 0 && !o.has[o.next%orderRoom] {
		o.next++
		o.lost++
	}
	o.run(give)
}

func (o *ReorderBuffer) flush(give func(pkt []byte)) {
	for o.count > 0 {
		o.skip(give)
	}
}
