package asset

import (
	"context"
	"slices"
	"strings"
	"time"

	"weir/proxy/playlist"
	"weir/proxy/rtp"
	"weir/splitter/mp4"
)

// A listing is a film of playlists that is being opened.
type listing struct {
	ctx   context.Context
	root  File
	film  *Asset
	list  list
	texts []byte // of all playlists
	bits  int64  // per second at most; 0: nobody says it

	decoded, shown time.Duration // when the last sample is, of all tracks
}

// maxVariants is how many films a playlist stands for at most.
const maxVariants = 16

// listed opens a film that a playlist names, or one of its variants.
func (f *Asset) listed(s *scanner, n int) error {
	text, err := s.text()
	if err != nil {
		return err
	}
	l := &listing{ctx: s.ctx, root: s.file, film: f}
	h, err := l.parse(text)
	if err != nil {
		return err
	}
	if !h.Multivariant {
		if n > 0 {
			return ErrNotFound
		}
		return l.open("", h, "")
	}
	variants := variantsOf(h)
	switch f.Variants = len(variants); {
	case f.Variants == 0:
		return broken("the playlist has no variants")
	case n >= f.Variants:
		return ErrNotFound
	}
	v := variants[n]
	l.bits = min(max(0, v.Bandwidth), maxBitrate)
	one, err := l.read(v.URI)
	if err != nil {
		return err
	}
	one.Independent = one.Independent || h.Independent
	return l.open(v.URI, one, h.AudioURI(&v))
}

// text is the whole file.
func (s *scanner) text() ([]byte, error) {
	have, size := int64(len(s.data)), s.size()
	switch {
	case size > playlist.MaxSize:
		return nil, broken("the playlist has %d bytes", size)
	case have >= size:
		return s.data, nil
	}
	rest, err := s.file.Range(s.ctx, have, size)
	return append(slices.Clip(s.data), rest...), err
}

// Names are the URIs of the files that a playlist names. Of any other file there are none.
func ReferencedURIs(ctx context.Context, f File) (all []string, err error) {
	s := scanner{ctx: ctx, file: f}
	if head, err := s.peek(0, int64(playlist.HeadSize)); err != nil || !playlist.IsHLS(head) {
		return nil, err
	}
	text, err := s.text()
	if err != nil {
		return nil, err
	}
	h, err := playlist.ReadHLS(text)
	if err != nil {
		return nil, broken("the playlist cannot be read: %v", err)
	}
	for _, v := range h.Variants {
		all = append(all, v.URI)
	}
	for _, r := range h.Inits {
		all = append(all, r.URI)
	}
	for _, x := range h.Segments {
		all = append(all, x.URI)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// variantsOf are those that a playlist names, those without pictures last.
func variantsOf(h *playlist.HLS) (all []playlist.Variant) {
	seen := map[string]bool{}
	for _, v := range h.Variants {
		if !v.IFrames && !v.Rendition && !seen[v.URI] {
			all, seen[v.URI] = append(all, v), true
		}
	}
	slices.SortStableFunc(all, func(a, b playlist.Variant) int { return blind(a.Codecs) - blind(b.Codecs) })
	return all[:min(len(all), maxVariants)]
}

// blind is 1 if codecs are said, all of them of sound.
func blind(codecs string) int {
	for c := range strings.SplitSeq(codecs, ",") {
		name, _, _ := strings.Cut(strings.TrimSpace(c), ".")
		if !slices.Contains([]string{"mp4a", "ac-3", "ec-3", "opus", "flac"}, strings.ToLower(name)) {
			return 0
		}
	}
	return 1
}

// read gets a playlist that the film's file names.
func (l *listing) read(uri string) (*playlist.HLS, error) {
	f, err := beside(l.root, uri)
	if err != nil {
		return nil, err
	}
	text, err := f.Range(l.ctx, 0, WholeFile)
	if err != nil {
		return nil, err
	}
	l.texts = append(l.texts, uri...)
	h, err := l.parse(text)
	return h, about(uri, err)
}

func (l *listing) parse(text []byte) (*playlist.HLS, error) {
	l.texts = append(l.texts, text...)
	h, err := playlist.ReadHLS(text)
	if err != nil {
		return nil, broken("the playlist cannot be read: %v", err)
	}
	return h, nil
}

// open opens what a playlist has, and its sound if that has another one.
func (l *listing) open(uri string, h *playlist.HLS, sound string) error {
	first, err := l.strip(&l.list.pictures, uri, h)
	if err != nil {
		return err
	}
	pictures := l.list.pictures
	l.film.tracks = pictures.tracks
	var heard []strand
	if i := slices.IndexFunc(pictures.tracks, track.heard); i > 0 && l.lags(first, i) {
		l.list.sound, l.list.heard, l.list.track = pictures, i, i
	} else if i < 0 && sound != "" {
		if heard, err = l.hear(sound); err != nil {
			return err
		}
	}
	l.begin(first, heard)
	if err := l.end(pictures, first); err != nil {
		return err
	}
	if heard != nil {
		if err := l.end(l.list.sound, heard); err != nil {
			return err
		}
	}
	l.finish(h, first, heard)
	return nil
}

// strip opens the shots of a playlist, and returns what the first one has.
func (l *listing) strip(s **strip, uri string, h *playlist.HLS) (first []strand, err error) {
	if *s, err = newStrip(uri, h); err != nil {
		return nil, about(uri, err)
	}
	if first, err = (*s).open(l.ctx, l.root); err != nil {
		return nil, err
	}
	if len(first[0].samples) == 0 {
		return nil, broken("%s has nothing to begin with", DisplayName(h.Segments[0].URI))
	}
	return first, nil
}

func (t track) heard() bool { return t.Width == 0 }

// lags reports whether the sound of a shot ends so much earlier than its pictures that the rest is in the next one. Over RTSP it would
// come too late.
func (l *listing) lags(first []strand, heard int) bool {
	tracks := l.list.pictures.tracks
	ends := rtp.Duration(first[heard].end(), tracks[heard].Rate)
	return len(l.list.pictures.shots) > 1 && rtp.Duration(first[0].end(), tracks[0].Rate)-ends > late/2
}

// hear opens the playlist of the sound.
func (l *listing) hear(uri string) ([]strand, error) {
	h, err := l.read(uri)
	if err != nil {
		return nil, err
	}
	first, err := l.strip(&l.list.sound, uri, h)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(l.list.sound.tracks, track.heard)
	if i < 0 {
		return nil, broken("%s: there is no sound that players know", DisplayName(uri))
	}
	l.list.heard, l.list.track = i, len(l.film.tracks)
	l.film.tracks = append(slices.Clip(l.film.tracks), l.list.sound.tracks[i])
	return first, nil
}

// begin has the film begin with the first sample that is decoded, of all tracks.
func (l *listing) begin(first, heard []strand) {
	x := &l.list
	shown := x.pictures.begins(first)
	x.begun = min(shown, x.pictures.decodes(first))
	if heard != nil {
		x.begun = min(x.begun, x.sound.decodes(heard))
		x.sound.move(shown - x.begun)
	}
	x.pictures.move(shown - x.begun)
}

// end reads the last shot, if that is not the first, and corrects by it when the others begin.
func (l *listing) end(s *strip, last []strand) error {
	n, base := len(s.shots)-1, l.list.begun
	if n > 0 {
		var err error
		if base, err = l.list.base(l.ctx, l.root, s.shots[n].life); err != nil {
			return err
		}
		if last, err = s.read(l.ctx, l.root, n, base+s.shots[n].at); err != nil {
			return err
		}
	}
	if off := s.begins(last) - base - s.shots[n].at; n > 0 && len(s.lives) == 1 {
		if off.Abs() > hole*time.Second+s.end/10 {
			return broken("%s begins %v earlier or later than the playlist says", DisplayName(s.shots[n].URI), off.Abs().Round(time.Second))
		}
		s.stretch(off)
	}
	for i, x := range last {
		if rate := s.tracks[i].Rate; len(x.samples) > 0 {
			l.decoded = max(l.decoded, rtp.Duration(x.end(), rate)-base)
			l.shown = max(l.shown, rtp.Duration(x.shown(), rate)-base)
		}
	}
	return nil
}

// finish fills in what the film says of itself.
func (l *listing) finish(h *playlist.HLS, first, heard []strand) {
	f, shots := l.film, l.list.pictures.shots
	l.list.pictures.end = max(l.shown, shots[len(shots)-1].at) // EXTINF durations may be rounded up
	var all []mp4.TrackInfo
	for _, t := range f.tracks {
		all = append(all, t.TrackInfo)
	}
	f.Head = mp4.NewInitSegment(all)
	for i, x := range shots {
		f.Segments = append(f.Segments, Segment{Begins: x.at, Lasts: l.list.pictures.ends(i) - x.at})
	}
	if l.bits == 0 {
		l.bits = perSecond(weigh(first)+weigh(heard), f.Segments[0].Lasts)
	}
	for i := range f.Segments {
		f.Segments[i].Size = int64(float64(l.bits) / 8 * f.Segments[i].Lasts.Seconds())
	}
	f.Loop = max(f.Duration(), l.decoded+time.Millisecond) // for what is rounded
	if pictures := &first[0]; f.tracks[0].Width > 0 {
		f.Rate = pictures.rate(f.tracks[0].Rate)
	}
	f.Version, f.Keyed = version(weigh(first), l.texts), h.Independent
	f.media, f.Weight = &l.list, int64(len(l.texts)+len(shots)*(80+48)+len(f.Head.Bytes))
}
