package mpegts

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// Where the tables and the tracks are. Tracks follow each other.
const (
	programsPID = 0
	programPID  = 0x1000
	firstPID    = 0x100
)

const (
	// lead is how much later than it leaves a picture is decoded. Sound may come as much later than its picture.
	lead = 400 * time.Millisecond
	// spread is for how long a picture leaves at most.
	spread = 200 * time.Millisecond
	// clockEvery is how far two clock references are to be apart while packets leave.
	clockEvery = 40 * time.Millisecond
	// tablesEvery is how far two tables are apart at most, as televisions want it (ETSI TR 101 290 §5.2.1).
	tablesEvery = 400 * time.Millisecond
	// alone is how long sound waits for a picture that it can leave with.
	alone = time.Second
	// maxGathered bounds, in bytes, both a burst that is still gathering frames and each track's pending audio. At the
	// bound they are published, whatever the timestamps say.
	maxGathered = 1 << 20
	// maxAudioBurst bounds the duration of an audio-only burst in 90 kHz ticks, and so the number of PCR packets in it.
	maxAudioBurst = 60 * 90000
	// maxPMTEntry is the size of the longest stream entry that the muxer writes, that of Opus.
	maxPMTEntry = 15
	// maxPMTEntries is the room for stream entries in a PMT that fits one packet, in bytes.
	maxPMTEntries = payload - 17
)

// A muxer makes a transport stream of tracks.
type muxer struct {
	p     *Packager
	video *video   // nil: there is only sound
	audio []*audio // by track of the stream

	programs, program channel
	about             []byte // the body of the table of the program
	clock             *channel

	b       []byte        // the burst that is being made
	from    int           // where its last picture begins
	before  channel       // the clock's before that
	at, end time.Duration // when b leaves
	key     bool          // b begins with a key frame
	unit    []byte        // the unit that is being made
	tabled  time.Duration // when the last tables left
}

// video is the track of pictures.
type video struct {
	*frames.VideoDepacketizer
	channel
	track int
}

// newMuxer is nil if there is nothing to make a stream of.
func newMuxer(p *Packager, media []sdp.Media) *muxer {
	m := &muxer{p: p, programs: channel{pid: programsPID}, program: channel{pid: programPID}}
	pid := uint16(firstPID)
	for i := range media {
		if !media[i].IsPlayable() {
			continue
		}
		if len(m.about)+maxPMTEntry > maxPMTEntries {
			break
		}
		if v := cmp.Or(frames.NewVideoDepacketizer(&media[i]), frames.NewMPEG2Depacketizer(&media[i])); v != nil && m.video == nil {
			m.video = &video{v, channel{pid: pid}, i}
			m.about = declare(m.about, pid, pictureKind(&media[i]))
			m.clock = &m.video.channel
			pid++
		}
		if a := audioOf(&media[i]); a != nil {
			a.pid, a.track = pid, i
			m.audio = append(m.audio, a)
			m.about = declare(m.about, pid, a.kind)
			pid++
		}
	}
	if m.video == nil && len(m.audio) == 0 {
		return nil
	}
	if m.clock == nil {
		m.clock = &m.audio[0].channel
	}
	m.about = append(binary.BigEndian.AppendUint16(nil, 0xe000|m.clock.pid), append([]byte{0xf0, 0}, m.about...)...)
	return m
}

// A kind is how a table declares a track: its type, and descriptors.
type kind struct {
	is    byte
	about []byte
}

func declare(b []byte, pid uint16, k kind) []byte {
	b = binary.BigEndian.AppendUint16(append(b, k.is), 0xe000|pid)
	return append(binary.BigEndian.AppendUint16(b, 0xf000|uint16(len(k.about))), k.about...)
}

// registration is a descriptor that says by a name what a track has.
func registration(name string) []byte { return append([]byte{5, byte(len(name))}, name...) }

func (m *muxer) take(pkt []byte, track int) {
	if v := m.video; v != nil && track == v.track {
		if f := v.Depacketize(pkt); f != nil {
			m.picture(f)
		}
		return
	}
	i := slices.IndexFunc(m.audio, func(a *audio) bool { return a.track == track })
	if i < 0 || m.video != nil && !m.video.On {
		return
	}
	a := m.audio[i]
	a.Depacketize(pkt, func(frame []byte, ts uint32, ticks int) { a.add(m.heardAt(a, ts), frame, ticks) })
	m.maybeAlone(a)
}

func (m *muxer) flush() {}

// heardAt is when a time stamp of sound is played, in ticks of 90 kHz: by the clock of the pictures, or else of the first track.
func (m *muxer) heardAt(a *audio, ts uint32) int64 {
	if v := m.video; v != nil {
		return ticks(v.Unwrap(m.p.src.Align(ts, a.track, v.track)), v.Rate)
	}
	first := m.audio[0]
	if a != first {
		ts = m.p.src.Align(ts, a.track, first.track)
	}
	at, _ := first.Advance(ts, first.Rate, 0) // it may be silent itself
	return ticks(at, first.Rate)
}

// ticks is a time of another clock in 90 kHz.
func ticks(at int64, rate int) int64 { return codec.Rescale(at, rate, 90000) }

func duration(ticks int64) time.Duration { return rtp.Duration(ticks, 90000) }

// picture makes a burst of a picture and the sound that has come.
func (m *muxer) picture(f *frames.AccessUnit) {
	v := m.video
	shown, decoded := ticks(f.Shown, v.Rate), ticks(f.Decoded, v.Rate)
	m.begin(f.Key, duration(decoded)-lead)
	m.unit = accessUnit(unit(m.unit[:0], 0xe0, 0, shown, decoded), f)
	m.b = v.cut(m.b, m.unit, nil, start{clock: true, key: f.Key})
	m.finish(duration(decoded)-lead, min(duration(ticks(f.Lasts, v.Rate)), spread), f.Key)
}

// maybeAlone makes a burst of sound alone: where there are no pictures, and when none has come for long. The first track has
// the others go with it, which wait for longer: it may be silent.
func (m *muxer) maybeAlone(a *audio) {
	from, to := a.gathered()
	wait := 100 * time.Millisecond
	if m.video != nil {
		wait = max(alone, 4*duration(ticks(m.video.FrameDuration(), m.video.Rate)))
	} else if a != m.audio[0] {
		wait = alone
	}
	if duration(to-from) < wait && a.pending < maxGathered {
		return
	}
	at := max(duration(from)-lead, m.end)
	m.begin(m.video == nil, at)
	if m.video != nil || len(m.audio[0].chunks) == 0 { // nothing else has the clock
		m.b = m.clock.tick(m.b)
	}
	m.finish(at, duration(min(max(to-from, 1), maxAudioBurst)), m.video == nil)
}

// begin begins a picture, or sound alone, with tables if it is time. A key frame begins a burst.
func (m *muxer) begin(key bool, at time.Duration) {
	if key {
		m.show()
	}
	m.from, m.before = len(m.b), *m.clock
	if !key && at-m.tabled < tablesEvery {
		return
	}
	m.tabled = at
	m.b = m.programs.table(m.b, 0, 1, []byte{0, 1, 0xe0 | programPID>>8, programPID & 0xff})
	m.b = m.program.table(m.b, 2, 1, m.about)
}

// finish adds the sound, and says when each packet leaves. The clock never goes back.
func (m *muxer) finish(at, lasts time.Duration, key bool) {
	for i, a := range m.audio {
		m.b = a.take(m.b, m.video == nil && i == 0)
	}
	if at = max(at, m.end); m.from == 0 {
		m.at, m.key = at, key
	}
	m.weave(int((lasts - 1) / clockEvery))
	packets := m.b[m.from:]
	n := len(packets) / size
	for i := range n {
		Restamp(packets[i*size:][:size], at+lasts*time.Duration(i)/time.Duration(n))
	}
	if m.end = at + lasts; m.end-m.at >= m.p.Gather || len(m.b) >= maxGathered {
		m.show()
	}
}

// show makes a burst of what has gathered.
func (m *muxer) show() {
	if len(m.b) == 0 {
		return
	}
	b, begins := m.p.burst(slices.Clone(m.b), m.at, m.end-m.at), (*Burst)(nil)
	if m.key {
		begins = b
	}
	m.p.show(b, begins)
	m.b = m.b[:0]
}

// weave puts more clock references between the packets of a picture.
func (m *muxer) weave(more int) {
	if more <= 0 {
		return
	}
	packets, count := slices.Clone(m.b[m.from:]), m.before
	n := len(packets) / size
	m.b = m.b[:m.from]
	for i := range n {
		p := packets[i*size:][:size]
		m.b = append(m.b, p...)
		if pid := binary.BigEndian.Uint16(p[1:]) & 0x1fff; pid == m.clock.pid && p[3]&0x10 != 0 {
			count.count = p[3]&15 + 1
		}
		for k := i * more / n; k < (i+1)*more/n; k++ {
			m.b = count.tick(m.b)
		}
	}
}
