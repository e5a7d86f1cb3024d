package mp4

import (
	"bytes"
	"hash/crc32"
	"slices"
	"time"

	iso "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A Program lists what a stream has besides the video and audio in its fragments' bytes. It is immutable. Processes of
// different versions exchange it as JSON, so fields may only be added.
type Program struct {
	Tracks   []ProgramTrack // a later Program of the same packager has them at the same indexes
	Captions string         // declared or found in the video; see media.ParseCaptions
	HasID3   bool
}

// A ProgramTrack is a subtitle track, or an audio track of a stream whose fragments cannot hold all of them.
type ProgramTrack struct {
	media.Track
	Key      string       // see media.Keys
	Init     *InitSegment // nil for subtitles
	IsMuxed  bool         // it is the last track of the fragments' bytes
	IsAbsent bool         // it has had no frame for absenceTimeout
	// IsOnRequest marks a derived track whose original browsers play.
	IsOnRequest bool `json:",omitempty"`

	promiser media.Promiser // of a derived track; nil if it comes from another process
}

// IsOffered reports whether new players get a derived track as further audio.
func (t *ProgramTrack) IsOffered(wantsAAC bool) bool {
	isUnwanted := t.IsOnRequest && !wantsAAC
	if t.IsAbsent || isUnwanted {
		return false
	}
	return t.promiser == nil || t.promiser.Err() == nil
}

// Track returns the index of the track with the given key, or -1. p may be nil.
func (p *Program) Track(key string) int {
	if p == nil {
		return -1
	}
	return slices.IndexFunc(p.Tracks, func(t ProgramTrack) bool { return t.Key == key })
}

// IsValid reports whether a program from another process has an init segment for its audio tracks, and only for those.
func (p *Program) IsValid() bool {
	isInvalid := func(t ProgramTrack) bool { return (t.Init == nil) != (t.Kind == media.Text) }
	return p != nil && !slices.ContainsFunc(p.Tracks, isInvalid)
}

// An Event is a frame of a sparse track, on the timeline of the fragments. Processes exchange it as JSON.
type Event struct {
	Codec         media.Codec
	Key           string // of its track
	PTS, Duration time.Duration
	Data          []byte
}

// maxPendingEvents bounds the bytes of events that wait for the next fragment.
const maxPendingEvents = 1 << 20

// runsPerAllocation is at least the number of tracks that a flow can have.
const runsPerAllocation = 32

// A programWriter adds a Program, further audio and events to the fragments of a packager.
type programWriter struct {
	program   *Program
	tracks    []media.Track // that it takes, which are not in the fragments' bytes
	keys      []string      // of tracks
	muxed     int           // the index of the muxed audio in program, or -1
	audio     []*alternateAudio
	spareRuns []sampleRun // empty; the next fragments use its capacity

	events    []Event
	eventSize int

	declared string // the video's captions
	found    string // the last result of scanner
	scanner  codec.CaptionScanner
}

// NewProgramPackager returns a packager whose fragments also have a Program, for HLS and DASH. Derived audio is never
// in their bytes, so its frames may have a promise instead of their data.
func NewProgramPackager(tracks []media.Track) (*Packager, error) {
	canSetPace := func(t *media.Track) bool { return hasDerived(t, tracks) && newAlternateFormat(t) != nil }
	p, err := newPackager(originals(tracks), media.Select(tracks, media.Audio, canSetPace))
	if err != nil {
		return nil, err
	}
	p.program = &programWriter{program: &Program{}, muxed: -1}
	if p.video != nil {
		p.program.declared, p.program.program.Captions = p.video.Captions, p.video.Captions
	}
	p.AddTracks(tracks)
	return p, nil
}

func originals(tracks []media.Track) []media.Track {
	return slices.DeleteFunc(slices.Clone(tracks), func(t media.Track) bool { return t.IsDerived })
}

func hasDerived(t *media.Track, all []media.Track) bool {
	return slices.ContainsFunc(all, func(o media.Track) bool { return o.IsDerived && o.OriginalID() == t.ID })
}

// TakesPromises implements frames.Sink.
func (p *Packager) TakesPromises() bool { return p.program != nil }

// isOnRequest returns ProgramTrack.IsOnRequest for one of all tracks.
func isOnRequest(t *media.Track, all []media.Track) bool {
	plays := func(o *media.Track) bool { return o.Codec != media.MPEGAudio && newAudioFormat(o) != nil }
	isAlike := func(o media.Track) bool { return o.Language == t.Language && o.Role == t.Role }
	return t.IsDerived && !slices.ContainsFunc(media.Unplayable(originals(all), plays), isAlike)
}

// AddTracks implements frames.Sink. Only a packager from NewProgramPackager takes further tracks.
func (p *Packager) AddTracks(all []media.Track) (added []media.Track) {
	w := p.program
	if w == nil {
		return nil
	}
	isMuxed := func(t *media.Track) bool { return p.audio != nil && t.ID == p.audio.track.ID }
	isFurther := func(t media.Track) bool {
		isUseful := media.RawAudioOf(&t) == nil || hasDerived(&t, all)
		return isUseful && !isMuxed(&t) && newAlternateFormat(&t) != nil
	}
	hasFurther := slices.ContainsFunc(all, func(t media.Track) bool { return isFurther(t) && !isOnRequest(&t, all) })
	for i, key := range media.Keys(all) {
		w.relabel(&all[i])
		switch t := all[i]; {
		case isMuxed(&t) && hasFurther && !w.listsMuxedAudio():
			w.muxed = w.list(ProgramTrack{Track: t, Key: key, IsMuxed: true})
		case w.indexOf(t.ID) >= 0:
		case t.Codec.IsSparse() || isFurther(t):
			w.add(ProgramTrack{Track: t, Key: key, IsOnRequest: isOnRequest(&t, all)}, p.video != nil)
			added = append(added, t)
		}
	}
	return added
}

// relabel follows a change of a listed track's language. Its key stays, because players are requesting it.
func (w *programWriter) relabel(t *media.Track) {
	for _, a := range w.audio {
		if a.entry.ID == t.ID {
			a.entry.Language = t.Language
		}
	}
	for i, listed := range w.program.Tracks {
		if listed.ID == t.ID && listed.Language != t.Language {
			w.edit().Tracks[i].Language = t.Language
		}
	}
}

// listsMuxedAudio reports whether the audio in the fragments' bytes is one of several tracks. w may be nil.
func (w *programWriter) listsMuxedAudio() bool { return w != nil && w.muxed >= 0 }

func (w *programWriter) indexOf(id int) int {
	return slices.IndexFunc(w.tracks, func(t media.Track) bool { return t.ID == id })
}

func (w *programWriter) add(t ProgramTrack, hasVideo bool) {
	w.tracks, w.keys = append(w.tracks, t.Track), append(w.keys, t.Key)
	switch t.Kind {
	case media.Audio:
		w.audio = append(w.audio, newAlternateAudio(t, hasVideo))
	case media.Text:
		w.list(t)
	}
	if t.Codec == media.ID3 {
		w.edit().HasID3 = true
	}
}

// list appends a track to the program, and returns its index.
func (w *programWriter) list(t ProgramTrack) int {
	p := w.edit()
	p.Tracks = append(p.Tracks, t)
	return len(p.Tracks) - 1
}

// edit replaces the program with a copy, and returns that.
func (w *programWriter) edit() *Program {
	w.program = &Program{slices.Clone(w.program.Tracks), w.program.Captions, w.program.HasID3}
	return w.program
}

// write takes any frame of the packager, and reports whether it belongs in the fragments' bytes.
func (w *programWriter) write(f *media.Frame) (isMuxed bool) {
	if f.Video != nil {
		w.scanCaptions(f)
		return true
	}
	for _, a := range w.audio {
		if a.entry.ID == f.Track {
			a.write(f)
			return false
		}
	}
	i := w.indexOf(f.Track)
	if i >= 0 {
		w.addEvent(Event{w.tracks[i].Codec, w.keys[i], f.PTS, f.Duration, bytes.Clone(f.Data)})
	}
	return i < 0
}

func (w *programWriter) scanCaptions(f *media.Frame) {
	w.scanner.Scan(f.Video.Codec, f.Data)
	if found := w.scanner.String(); found != w.found {
		w.found = found
		w.edit().Captions = w.declared + "," + found
	}
}

func (w *programWriter) addEvent(e Event) {
	if size := w.eventSize + len(e.Data) + sampleOverhead; size <= maxPendingEvents {
		w.events, w.eventSize = append(w.events, e), size
	}
}

// describeMuxedAudio gives the muxed audio an init segment of its own, unless it has one that matches head.
func (w *programWriter) describeMuxedAudio(head *InitSegment) {
	config := head.configs[len(head.configs)-1:]
	if init := w.program.Tracks[w.muxed].Init; init == nil || init.configs[0] != config[0] {
		init = InitSegmentOf(config...)
		init.Layer = head.Layer
		w.edit().Tracks[w.muxed].Init = init
	}
}

// complete adds the program, the audio and the events to a fragment that has its times. It reports whether the init
// segment of an audio track has changed, which happens only at a keyframe.
func (w *programWriter) complete(f *Fragment) (hasNewInit bool) {
	if cap(w.spareRuns) < len(w.audio) {
		w.spareRuns = make([]sampleRun, 0, runsPerAllocation)
	}
	if w.listsMuxedAudio() {
		w.describeMuxedAudio(f.Head)
	}
	f.alternates = w.spareRuns
	start, end := f.Begins-f.shift, f.Begins+f.Lasts-f.shift
	for _, a := range w.audio {
		hasNewInit = a.update(start, f.Key) || hasNewInit
		if a.entry.Init == nil {
			continue
		}
		if a.index < 0 {
			a.index = w.list(a.entry)
		}
		listed := &w.program.Tracks[a.index]
		if listed.Init != a.entry.Init || listed.IsAbsent != a.entry.IsAbsent || listed.promiser != a.entry.promiser {
			w.edit().Tracks[a.index] = a.entry
		}
		a.arrived = a.arrived || f.Away // as in writeVideo
		a.fillIfSilent(a.track.Ticks(end), a.track.Ticks(maxAlternateGap))
		n := len(f.alternates)
		if f.isLast {
			f.alternates = a.drain(f.alternates, a.index)
		} else {
			f.alternates = a.pace(f.alternates, a.index, end)
		}
		if len(f.alternates) > n {
			f.alternates[n].dts += a.track.Ticks(f.shift)
		}
	}
	w.spareRuns = f.alternates[len(f.alternates):]
	for i := range w.events {
		w.events[i].PTS += f.shift
	}
	f.Program, f.Events, w.events, w.eventSize = w.program, w.events, nil, 0
	return hasNewInit
}

// Box returns the emsg box for an ID3 tag or an SCTE-35 section, whose time it moves by offset.
func (e *Event) Box(offset time.Duration) []byte {
	const timescale, unknownDuration = 90000, 0xffffffff
	scheme := media.ID3Scheme
	if e.Codec == media.SCTE35 {
		scheme = media.SCTE35Scheme
	}
	var b bytes.Buffer
	(&iso.EmsgBox{ //nolint:errcheck // a bytes.Buffer never fails
		Version: 1, TimeScale: timescale, PresentationTime: uint64(codec.Ticks(e.PTS+offset, timescale)),
		EventDuration: unknownDuration, ID: crc32.Update(uint32(e.PTS/time.Millisecond), crc32.IEEETable, e.Data),
		SchemeIDURI: scheme, MessageData: e.Data,
	}).Encode(&b)
	return b.Bytes()
}
