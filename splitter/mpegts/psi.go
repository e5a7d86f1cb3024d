package mpegts

import (
	"encoding/binary"
	"slices"
)

// tables are what a stream says of its programmes (§2.4.4).
type tables struct {
	order    []uint16             // where the tables of the programmes are
	numbers  []uint16             // of the programmes, in the same order
	clocks   map[uint16]uint16    // where their clocks are, by where the tables are
	programs map[uint16][]element // by that, as far as they are known
	come     map[uint16]int       // how often each has come since the list has
	there    []uint16             // of order, those that the stream may have
	parts    map[uint16][]byte    // of tables that are longer than a packet
}

// An element is a track as a table has it.
type element struct {
	pid   uint16
	is    byte
	about []byte // descriptors
}

// take takes a piece of a table, and reports whether it has ended one that says something new.
func (t *tables) take(pid uint16, begins bool, data []byte) (news bool) {
	if pid != programsPID && !slices.Contains(t.order, pid) {
		return false
	}
	if t.parts == nil {
		t.parts, t.programs, t.clocks = map[uint16][]byte{}, map[uint16][]element{}, map[uint16]uint16{}
	}
	if begins {
		if len(data) == 0 || int(data[0]) >= len(data) {
			return false
		}
		t.parts[pid] = append(t.parts[pid][:0], data[1+data[0]:]...)
	} else if len(t.parts[pid]) > 0 {
		t.parts[pid] = append(t.parts[pid], data...)
	}
	b := t.parts[pid]
	if len(b) < 3 {
		return false
	}
	n := 3 + int(binary.BigEndian.Uint16(b[1:])&0xfff)
	if len(b) < n {
		return false
	}
	t.parts[pid] = b[:0]
	if n < 12 || checksum(b[:n]) != 0 || b[5]&1 == 0 { // damaged, or of the future
		return false
	}
	id, body := b[0], b[8:n-4]
	switch {
	case id == 0 && pid == programsPID:
		return t.list(body)
	case id == 2 && pid != programsPID:
		return t.program(pid, body)
	}
	return false
}

// maxPrograms is how many programs of a PAT are tracked. A valid section lists at most 253.
const maxPrograms = 256

// list reads where the programmes are.
func (t *tables) list(b []byte) (news bool) {
	var order, numbers []uint16
	for ; len(b) >= 4 && len(order) < maxPrograms; b = b[4:] {
		if b[0]|b[1] != 0 { // else it is the network
			order, numbers = append(order, binary.BigEndian.Uint16(b[2:])&0x1fff), append(numbers, binary.BigEndian.Uint16(b))
		}
	}
	news = !slices.Equal(order, t.order) || !slices.Equal(numbers, t.numbers)
	if t.order, t.numbers = order, numbers; news {
		t.come, t.there = map[uint16]int{}, slices.Clone(order)
		for pid := range t.parts {
			if pid != programsPID && !slices.Contains(order, pid) {
				delete(t.parts, pid)
				delete(t.programs, pid)
				delete(t.clocks, pid)
			}
		}
	}
	return news
}

// program reads which tracks a programme has.
func (t *tables) program(pid uint16, b []byte) (news bool) {
	if len(b) < 4 {
		return false
	}
	t.clocks[pid] = binary.BigEndian.Uint16(b) & 0x1fff
	b = b[min(len(b), 4+int(binary.BigEndian.Uint16(b[2:])&0xfff)):]
	all := []element{}
	for len(b) >= 5 {
		n := 5 + int(binary.BigEndian.Uint16(b[3:])&0xfff)
		if n > len(b) {
			break
		}
		all = append(all, element{binary.BigEndian.Uint16(b[1:]) & 0x1fff, b[0], slices.Clone(b[5:n])})
		b = b[n:]
	}
	same := func(a, b element) bool { return a.pid == b.pid && a.is == b.is && slices.Equal(a.about, b.about) }
	news = t.programs[pid] == nil || !slices.EqualFunc(all, t.programs[pid], same)
	t.programs[pid] = all
	return t.again(pid) || news
}

// again notes that the table of a programme has come, and reports whether there are fewer programmes now. Some receivers let one pass and
// list all: what has no table when another one's comes for the third time is not there.
func (t *tables) again(pid uint16) (news bool) {
	if t.come[pid]++; t.come[pid] != 3 {
		return false
	}
	n := len(t.there)
	t.there = slices.DeleteFunc(t.there, func(pid uint16) bool { return t.come[pid] == 0 })
	return len(t.there) < n
}

// chosen is the first programme with pictures, or else the first one, nil while that is not known.
func (t *tables) chosen() []element {
	for _, pid := range t.there {
		all := t.programs[pid]
		if all == nil {
			return nil
		}
		if slices.ContainsFunc(all, element.hasPictures) {
			return all
		}
	}
	if len(t.there) == 0 {
		return nil
	}
	return t.programs[t.there[0]]
}

// find takes tables until it is known which programme is chosen, and returns their packets; nil: it is not known.
func (t *tables) find(ts []byte) (packets []byte) {
	for ; len(ts) >= size; ts = ts[size:] {
		pid := uint16(ts[1]&0x1f)<<8 | uint16(ts[2])
		if pid != programsPID && !slices.Contains(t.order, pid) {
			continue
		}
		packets = append(packets, ts[:size]...)
		if t.take(pid, ts[1]&0x40 != 0, payloadOf(ts[:size])); t.chosen() != nil {
			return packets
		}
	}
	return nil
}

// voice is what a track has, by its type, or by a descriptor where that says nothing; nil for what is not known here.
func (e *element) voice() *voice {
	switch e.is {
	case 0x1b:
		return h264
	case 0x24:
		return h265
	case 0x0f:
		return aacSound
	case 0x11:
		return latmSound
	case 0x03, 0x04:
		return mpegSound
	case 0x81:
		return ac3Sound
	case 0x06:
		return e.private()
	}
	return nil
}

func (e *element) private() *voice {
	for b := e.about; len(b) >= 2; b = b[min(len(b), 2+int(b[1])):] {
		name := ""
		if b[0] == 5 {
			name = string(b[2:min(len(b), 6)])
		}
		switch {
		case b[0] == 0x6a, name == "AC-3":
			return ac3Sound
		case name == "Opus":
			return opusSound
		case name == "HEVC":
			return h265
		}
	}
	return nil
}

// HasSound reports whether some of a transport stream says in its tables that there is sound.
func HasAudio(ts []byte) bool {
	var t tables
	for ; len(ts) >= size; ts = ts[size:] {
		t.take(uint16(ts[1]&0x1f)<<8|uint16(ts[2]), ts[1]&0x40 != 0, payloadOf(ts[:size]))
	}
	for _, all := range t.programs {
		if slices.ContainsFunc(all, element.hasSound) {
			return true
		}
	}
	return false
}

func (e element) hasSound() bool {
	v := e.voice()
	return v != nil && v.media == "audio" || e.is == 0x87 // E-AC-3
}

func (e element) hasPictures() bool {
	v := e.voice()
	return v != nil && v.media == "video"
}
