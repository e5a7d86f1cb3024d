// Package remux runs the packagers that turn a feed into one continuous stream: fragmented MP4, MPEG-TS, FLV, JPEG or
// audio frames. Each runs once per feed, for as long as it has users, and protocols share it. All packagers of a
// feed, that of HLS too, get their frames from one Stage.
package remux

import (
	"context"
	"slices"
	"sync"
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/radio"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/rtpjpeg"
	"weir/splitter/internal/output/diagnose"
)

// A PackagerOutput is the live.Output that runs one packager of type P for a feed. The packager exists while the stream
// has users, and all of them read the same bytes.
type PackagerOutput[P Packager] struct {
	Viewers *flow.ReceiverGroup // receivers to flush whenever the packager has produced output

	feed  *live.Feed
	audio int // the ID of the chosen track, or media.DefaultAudio
	packagerFactory[P]
	private *PackagerOutput[P] // runs newPrivate for the first user; may be nil. Its lock comes after mu.

	mu       sync.Mutex
	packager P // nil while there are no users
	users    int
	position int64  // of a burstPackager at the last Flush
	leave    func() // removes it from the stage
}

// A Packager produces a continuous stream from frames. It must be a pointer type.
type Packager interface {
	comparable
	frames.Sink
	Close()
}

// A packagerFactory says how to start the packager of one kind of stream.
type packagerFactory[P Packager] struct {
	name      string      // of the output, in messages
	kind      media.Kind  // set if the output carries only video or only audio
	passesTS  bool        // the packager takes an MPEG-TS feed as it is, without demuxing
	hasLadder bool        // see diagnose.Format
	derived   media.Codec // likewise

	newReader   func(*flow.Flow) flow.Reader // chooses where in the flow to start
	newPackager func(*live.Feed, []media.Track) (P, error)
	newPrivate  func(*live.Feed, []media.Track) (P, error) // optional: a cheaper packager that takes only one user
}

// ofTracks adapts a constructor that needs only the tracks.
func ofTracks[P Packager](newPackager func([]media.Track) (P, error)) func(*live.Feed, []media.Track) (P, error) {
	return func(_ *live.Feed, tracks []media.Track) (P, error) { return newPackager(tracks) }
}

// The kinds of streams.
var (
	MP4 = newKind(packagerFactory[*mp4.Packager]{
		name: "MP4", derived: media.AAC, newReader: (*flow.Flow).NewReader, newPackager: ofTracks(mp4.NewPackager),
	})
	// Program only shows what HLS and DASH carry. They run its packager themselves.
	Program = newKind(packagerFactory[*mp4.Packager]{
		name: "HLS and DASH", hasLadder: true, newPackager: NewProgramPackager,
	})
	TS = newKind(packagerFactory[*mpegts.Packager]{
		name: "MPEG-TS", passesTS: true, newReader: (*flow.Flow).NewReader, newPackager: ofTracks(newTSPackager),
	})
	FLV = newKind(packagerFactory[*flv.Packager]{
		name: "FLV", derived: media.AAC, newReader: (*flow.Flow).NewReader, newPackager: ofTracks(flv.NewPackager),
		newPrivate: ofTracks(flv.NewPrivatePackager),
	})
	JPEG = newKind(packagerFactory[*rtpjpeg.Packager]{
		name: "live.mjpeg", kind: media.Video, newReader: (*flow.Flow).NewReader,
		newPackager: ofTracks(rtpjpeg.NewPackager),
	})
	// Audio holds one kind of audio-only output for each file extension in radio.Formats.
	Audio = audioKinds()
)

// A Kind is a kind of stream.
type Kind[P Packager] struct {
	live.OutputKind[*PackagerOutput[P]]
	diagnose.Format
}

func newKind[P Packager](of packagerFactory[P]) *Kind[P] {
	k := &Kind[P]{Format: diagnose.Format{
		Name: of.name, PassesTS: of.passesTS, HasLadder: of.hasLadder, Derived: of.derived, Carried: of.carried,
	}}
	k.NewFor = func(f *live.Feed, audio int) *PackagerOutput[P] {
		o := &PackagerOutput[P]{Viewers: f.NewGroup(), feed: f, audio: audio, packagerFactory: of}
		o.passesTS = of.passesTS && audio == media.DefaultAudio
		if of.newPrivate != nil {
			o.private = &PackagerOutput[P]{Viewers: o.Viewers, feed: f, audio: audio, packagerFactory: of}
			o.private.newPackager = of.newPrivate
		}
		return o
	}
	return k
}

// In returns the feed's output with the audio that a query asks for. The warning says why it has the default instead.
func (k *Kind[P]) In(f *live.Feed, query string) (o *PackagerOutput[P], warning string) {
	audio, warning := k.ChooseAudio(f, query)
	return k.For(f, audio), warning
}

// FLVForPlayer is FLV.In for a player that may lack some audio codecs. It gets AAC in their place, unless its query
// chooses the codec or the edge converts no audio.
func FLVForPlayer(f *live.Feed, query string, lacks []media.Codec) (o *PackagerOutput[*flv.Packager], warning string) {
	o, warning = FLV.In(f, query)
	if live.AudioCodec(query) != "" || !f.Converters().IsEnabled() {
		return o, warning
	}
	_, sections := f.Elementary()
	carried := FLV.Carried(f, media.WithAudio(media.Tracks(sections), o.audio))
	if slices.ContainsFunc(carried, func(t media.Track) bool { return slices.Contains(lacks, t.Codec) }) {
		return FLV.In(f, query+"&"+string(live.AudioAAC))
	}
	return o, warning
}

// carried returns the tracks that the stream would carry. A packager that never runs shows that, so that no second
// list of codecs has to be maintained.
func (of *packagerFactory[P]) carried(f *live.Feed, tracks []media.Track) []media.Track {
	packager, err := of.newPackager(f, tracks)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(packager.Tracks(), isRaw)
}

// tsWriteInterval is how much of a transport stream is written to a viewer at once. Players buffer far more. For 150
// viewers of 8 Mbit/s, one write per frame took 1.6 times the CPU of a bare writer, and this interval 1.1 times.
const tsWriteInterval = 200 * time.Millisecond

func newTSPackager(tracks []media.Track) (*mpegts.Packager, error) {
	p, err := mpegts.NewPackager(tracks)
	if err == nil {
		p.Gather = tsWriteInterval
	}
	return p, err
}

// responseChunk is how much audio the listeners of an origin's mount get at once. The first ones may have no burst to
// bridge a longer wait.
const responseChunk = 250 * time.Millisecond

func audioKinds() map[string]*Kind[*radio.Packager] {
	kinds := map[string]*Kind[*radio.Packager]{}
	for ext, audio := range radio.Formats {
		kinds[ext] = newKind(packagerFactory[*radio.Packager]{
			name: "the " + ext + " stream", kind: media.Audio, newReader: (*flow.Flow).NewHistoryReader,
			newPackager: func(f *live.Feed, tracks []media.Track) (*radio.Packager, error) {
				src, _ := f.Elementary()
				p, err := radio.NewPackager(tracks, audio, src.Title)
				if err == nil && f.IsResponse() {
					p.MaxChunk = responseChunk
				}
				return p, err
			},
		})
	}
	return kinds
}

// Select returns the tracks that the stream carries, and those that it leaves out. It starts nothing.
func (o *PackagerOutput[P]) Select() diagnose.TrackSelection {
	sections := o.feed.SDP.Media
	if !o.passesTS {
		sections = o.feed.ElementaryTracks()
	}
	selection, tracks := diagnose.TrackSelection{Feed: o.feed, Output: o.name}, media.Tracks(sections)
	ts := slices.IndexFunc(tracks, func(t media.Track) bool { return t.Codec == media.MPEGTS })
	if ts >= 0 && o.kind != media.Video { // passed through, or not demuxed yet
		selection.Carried = []sdp.Media{sections[tracks[ts].ID]}
		return selection
	}
	carried := o.carried(o.feed, media.WithAudio(tracks, o.audio))
	for _, kind := range []media.Kind{media.Video, media.Audio} {
		if o.kind == "" || o.kind == kind {
			selection.Choose(sections, kind, func(t *media.Track) bool { return diagnose.Includes(o.feed, carried, t) })
		}
	}
	return selection
}

// Acquire returns the packager, and starts it if necessary; it has then processed the GOP cache. Each successful call
// must be paired with Release.
func (o *PackagerOutput[P]) Acquire() (P, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer o.announceUsers()
	if o.private != nil && o.users+o.private.userCount() == 0 {
		return o.private.Acquire()
	}
	var none P
	if o.packager == none {
		stage := o.stage()
		packager, err := o.newPackager(o.feed, media.WithAudio(stage.Tracks(), o.audio))
		if err != nil {
			return none, err
		}
		member := stage.Join(o)
		detach := member.Attach(packager, o.newReader)
		o.packager, o.position, o.leave = packager, -1, func() { detach(); member.Leave() }
	}
	o.users++
	return o.packager, nil
}

// A gatheringPackager merges the writes to its viewers only if it has many.
type gatheringPackager interface {
	// SetViewers takes the users of the packager, and those of its output. It is safe for concurrent use.
	SetViewers(own, all int)
}

// announceUsers passes the number of users to the packagers. o.mu must be held.
func (o *PackagerOutput[P]) announceUsers() {
	all := o.users
	if private := o.private; private != nil {
		private.mu.Lock()
		defer private.mu.Unlock()
		all += private.users
		private.setViewers(all)
	}
	o.setViewers(all)
}

// setViewers is announceUsers for the packager of o alone. o.mu must be held.
func (o *PackagerOutput[P]) setViewers(all int) {
	if g, ok := any(o.packager).(gatheringPackager); ok && o.users > 0 {
		g.SetViewers(o.users, all)
	}
}

func (o *PackagerOutput[P]) userCount() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.users
}

func (o *PackagerOutput[P]) stage() *Stage {
	if o.passesTS {
		return stageOf(o.feed, o.feed.Flow)
	}
	return ElementaryStage(o.feed)
}

// A Share is one user's part in a running packager. The user must call Leave.
type Share[P Packager] struct {
	*PackagerOutput[P]
	Packager P
}

// Leave releases the packager.
func (s Share[P]) Leave() { s.Release(s.Packager) }

// Open acquires the packager of o, reports the tracks that it omits, and waits for the item at which a viewer starts.
// start is the packager's Start method. An error is a refusal that names the cause.
func Open[P Packager, T any](
	ctx context.Context, o *PackagerOutput[P], start func(P, context.Context) *T,
) (Share[P], *T, error) {
	if !o.passesTS {
		o.feed.WaitElementary(ctx)
	}
	tracks := o.Select()
	tracks.ReportOmitted()
	packager, err := o.Acquire()
	if err != nil {
		return Share[P]{}, nil, tracks.Refusal()
	}
	first, err := diagnose.AwaitStart(ctx, &tracks, func(ctx context.Context) *T { return start(packager, ctx) })
	if err != nil {
		o.Release(packager)
	}
	return Share[P]{o, packager}, first, err
}

// Release undoes one call of Acquire. The packager stops when its last user has released it.
func (o *PackagerOutput[P]) Release(packager P) {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer o.announceUsers()
	if o.private != nil {
		o.private.Release(packager)
	}
	if o.packager != packager {
		return // it is the private one, or the feed has ended
	}
	if o.users--; o.users == 0 {
		o.stop()
	}
}

// end closes the packager, which ends the responses of its viewers.
func (o *PackagerOutput[P]) end() {
	if o.private != nil {
		o.private.end()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	var none P
	if packager := o.packager; packager != none {
		o.stop()
		packager.Close()
		o.Viewers.Flush() // the workers may have stopped
	}
}

// stop drops the packager and leaves the stage. o.mu must be held.
func (o *PackagerOutput[P]) stop() {
	o.leave()
	var none P
	o.packager, o.users = none, 0
}

// Flush implements flow.Receiver.
func (o *PackagerOutput[P]) Flush(flow.DatagramBatch) (more bool) {
	if o.hasNewOutput() {
		o.Viewers.Publish()
	}
	return false
}

// A burstPackager gathers several frames before it publishes them.
type burstPackager interface {
	// Position returns a number that changes with each burst. It is safe for concurrent use.
	Position() int64
}

// hasNewOutput reports whether the viewers may have something to write. Waking them for nothing is most of the cost of
// a stream with few viewers.
func (o *PackagerOutput[P]) hasNewOutput() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	p, ok := any(o.packager).(burstPackager)
	if !ok || o.users == 0 {
		return o.users > 0
	}
	last := o.position
	o.position = p.Position()
	return o.position != last
}

// Abort implements flow.AbortableReceiver. The viewers are disconnected, and the next one gets a new packager.
func (o *PackagerOutput[P]) Abort(error) { o.end() }

// Close implements live.Output.
func (o *PackagerOutput[P]) Close(context.Context) { o.end() }

// Reset implements live.ResettableOutput.
func (o *PackagerOutput[P]) Reset() {
	if !o.passesTS {
		o.end()
	}
}
