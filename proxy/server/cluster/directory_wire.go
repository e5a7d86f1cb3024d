package cluster

import (
	"encoding/binary"
	"math"
)

// The first bytes of the directory's messages over TCP. They differ from any recordVersion. Only edges that have
// published on directoryTopic are sent one.
const (
	msgSnapshotRequest = 'q' // followed by the sender's gossip address
	msgSnapshot        = 's' // followed by a tableUpdate
)

// A tableUpdate is a whole table of announcements, or the changes that led up to its version. Its wire format is, in
// bytes and big-endian:
//
//	id 16 | epoch 8 | version 8 | (key hash 8 | rank 8)…
type tableUpdate struct {
	id             ID
	epoch, version uint64
	entries        []tableEntry
}

// A tableEntry is one announcement. Keys that collide only make an edge dial a peer that lacks the stream.
type tableEntry struct{ hash, rank uint64 }

const (
	// withdrawn is the rank in a change that removes its key.
	withdrawn = math.MaxUint64

	tableHeaderLen      = 16 + 8 + 8
	tableEntryLen       = 8 + 8
	maxChangesPerRecord = (maxBody - tableHeaderLen) / tableEntryLen
)

// append appends the update's wire format to b.
func (t *tableUpdate) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(append(b, t.id[:]...), t.epoch), t.version)
	for _, e := range t.entries {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.hash), e.rank)
	}
	return b
}

// decodeTableUpdate parses b, which must be exactly one update.
func decodeTableUpdate(b []byte) (t *tableUpdate, ok bool) {
	size := len(b) - tableHeaderLen
	if size < 0 || size%tableEntryLen != 0 || size/tableEntryLen > maxAnnouncements {
		return nil, false
	}
	t = &tableUpdate{id: ID(b), epoch: binary.BigEndian.Uint64(b[16:]), version: binary.BigEndian.Uint64(b[24:])}
	for b = b[tableHeaderLen:]; len(b) > 0; b = b[tableEntryLen:] {
		t.entries = append(t.entries, tableEntry{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])})
	}
	return t, true
}
