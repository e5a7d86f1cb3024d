package flv

import (
	"hash/crc32"
	"time"
)

// A server starts each connection with its cached GOP, so after a short break it repeats frames. It may renumber the
// timestamps, so the GOP is recognized by its keyframe.

// A ResumingSink is a Sink that can continue the GOP of its previous source.
type ResumingSink interface {
	// Resume reports whether the sink will take video without waiting for a keyframe.
	Resume() bool
}

// A gopID identifies the last GOP of a Demuxer.
type gopID struct {
	checksum uint32 // of its keyframe
	dts      time.Duration
}

// Follow makes d leave out the frames that previous has passed on, if its sink is a ResumingSink.
func (d *Demuxer) Follow(previous *Demuxer) {
	d.previous, previous.previous = previous, nil
	d.previousGOP = previous.gop
}

// resume looks at the first video frame of a connection. If that starts the last GOP of the previous one, it sets how
// far each track repeats.
func (d *Demuxer) resume(to Sink) {
	for _, f := range d.held {
		previous := d.previous
		if previous == nil || f.track != &d.video {
			continue
		}
		d.previous = nil
		sink, canResume := to.(ResumingSink)
		if !canResume || crc32.ChecksumIEEE(f.data) != previous.gop.checksum || !sink.Resume() {
			return
		}
		before := previous.tracks()
		for i, t := range d.tracks()[:min(len(d.tracks()), len(before))] {
			t.lastDTS, t.isRepeating = f.dts+before[i].lastDTS-previous.gop.dts, true
		}
	}
}

// isNew records a frame, and reports whether the previous connection has not delivered it.
func (d *Demuxer) isNew(f *frame) bool {
	t := f.track
	if t == &d.video && f.isKey {
		d.gop = gopID{crc32.ChecksumIEEE(f.data), f.dts}
		if d.gop.checksum == d.previousGOP.checksum && d.OnReplay != nil {
			d.OnReplay()
		}
	}
	t.isRepeating = t.isRepeating && f.dts <= t.lastDTS
	if !t.isRepeating {
		t.lastDTS = f.dts
	}
	return !t.isRepeating
}
