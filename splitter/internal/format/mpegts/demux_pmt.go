package mpegts

import (
	"slices"

	"weir/splitter/internal/media"
)

// selectTracks sets up the tracks after a PSI change, once the program can be selected.
func (d *Demuxer) selectTracks() error {
	chosen := d.psi.selected()
	if chosen == nil {
		return nil
	}
	tracks := d.listTracks(chosen)
	tracks = tracks[:min(len(tracks), maxTracks)]
	if d.session == nil {
		d.replaceTracks(tracks)
	} else if err := d.remapTracks(tracks); err != nil {
		return err
	}
	d.byPID, d.sparse = map[uint16]*trackDemuxState{}, nil
	for _, t := range tracks {
		switch {
		case !slices.Contains(d.tracks, t):
		case t.isSparse():
			d.sparse = append(d.sparse, t)
		default:
			d.byPID[t.pid] = t
		}
	}
	d.resetCandidates(chosen)
	return nil
}

// listTracks returns new tracks for the streams of a PMT, with the sparse ones last.
func (d *Demuxer) listTracks(streams []pmtEntry) (tracks []*trackDemuxState) {
	var sparse []*trackDemuxState
	for _, e := range withMainAudio(streams, d.keepsAll) {
		for _, t := range d.newTracks(&e) {
			if t.isSparse() {
				sparse = append(sparse, t)
			} else {
				tracks = append(tracks, t)
			}
		}
	}
	for _, e := range streams {
		sparse = append(sparse, d.foundTracks(&e)...)
	}
	if d.keepsAll {
		markFurtherAudio(tracks)
		tracks = append(tracks, sparse...)
	}
	return tracks
}

// markFurtherAudio marks all audio but the first track, and the first main track that browsers can play.
func markFurtherAudio(tracks []*trackDemuxState) {
	first := slices.IndexFunc(tracks, (*trackDemuxState).isAudio)
	common := slices.IndexFunc(tracks, func(t *trackDemuxState) bool {
		return t.isAudio() && !t.format.isOptional() && t.labels.Role == media.Main
	})
	for i, t := range tracks {
		t.isFurther = t.isAudio() && i != first && i != common
	}
}

// replaceTracks applies a PMT before the tracks have been announced. Those that stay replace their entries in tracks,
// and so keep their state.
func (d *Demuxer) replaceTracks(tracks []*trackDemuxState) {
	for _, old := range d.tracks {
		if i := slices.IndexFunc(tracks, old.isSameStream); i >= 0 {
			old.labels, old.isFurther = tracks[i].labels, tracks[i].isFurther
			tracks[i] = old
			continue
		}
		d.held = slices.DeleteFunc(d.held, func(h bufferedPacket) bool { return h.track == old })
		if d.collector != nil {
			d.flushTrack(old)
		}
	}
	d.tracks = tracks
	for i, t := range tracks {
		t.setIndex(i)
	}
	if i := slices.IndexFunc(tracks, func(t *trackDemuxState) bool { return t.video != nil }); i >= 0 {
		tracks[i].video.maxSize = maxVideoFrame
	}
}

// remapTracks applies a changed PMT, and replaces each entry of now by the track that it continues. Extra tracks may
// come and go, and so may AC-3, which browser and radio outputs do not use. A change of the other codecs is an error.
// If the main audio has gone, as in a backup with fewer languages, a TrackSink gets a copy of another track instead.
func (d *Demuxer) remapTracks(now []*trackDemuxState) error {
	isRequired := func(t *trackDemuxState) bool { return !t.isExtra() && !t.format.isOptional() }
	for _, t := range slices.Concat(now, d.tracks) {
		isInBoth := slices.ContainsFunc(now, t.hasSameCodec) && slices.ContainsFunc(d.tracks, t.hasSameCodec)
		if isRequired(t) && !isInBoth {
			return ErrTracksChanged
		}
	}
	for _, t := range d.tracks {
		t.borrower = nil
	}
	for _, old := range d.continueTracks(now) {
		if d.keepsAll && old.isAudio() && isRequired(old) {
			now[slices.IndexFunc(now, old.hasSameCodec)].borrower = old
		}
		if old.sparse.teletext != nil {
			old.sparse.teletext.Clear(d.lastPTS)
		}
	}
	for _, t := range now {
		if !slices.Contains(d.tracks, t) {
			if err := d.addTrack(t); err != nil {
				return err
			}
		}
	}
	return nil
}

// continueTracks replaces entries of now by the known tracks that they continue, and returns the other known tracks. A
// track follows its labels. Failing that, a main track takes any stream with its codec, because viewers depend on it.
func (d *Demuxer) continueTracks(now []*trackDemuxState) (absent []*trackDemuxState) {
	absent = slices.Clone(d.tracks)
	for _, continues := range []func(old, t *trackDemuxState) bool{
		func(old, t *trackDemuxState) bool { return old.isSameStream(t) && old.hasSameLabels(t) },
		func(old, t *trackDemuxState) bool { return old.sparse.page == t.sparse.page && old.hasSameLabels(t) },
		func(old, t *trackDemuxState) bool { return !old.isExtra() && old.isSameStream(t) },
		func(old, t *trackDemuxState) bool { return !old.isExtra() },
	} {
		absent = slices.DeleteFunc(absent, func(old *trackDemuxState) bool {
			i := slices.IndexFunc(now, func(t *trackDemuxState) bool {
				return old.hasSameCodec(t) && !slices.Contains(d.tracks, t) && continues(old, t)
			})
			if i >= 0 {
				d.relabel(old, now[i].labels.Language)
				old.pid, now[i] = now[i].pid, old
			}
			return i >= 0
		})
	}
	return absent
}

// relabel announces the language of the stream that an audio track continues with. The track keeps its labels, so that
// it returns to its own language when that is back.
func (d *Demuxer) relabel(t *trackDemuxState, language string) {
	isDescribed := t.isAudio() && t.index != notDescribed
	isNew := language != "" && media.LanguageTag(language) != media.LanguageTag(t.labeled().Language)
	if !isDescribed || !isNew || d.Declared.Language != "" {
		return
	}
	t.track.Language = language
	d.session = new(*d.session)
	d.session.Media = slices.Clone(d.session.Media)
	d.session.Media[t.index].SetAttribute("lang", language)
	d.announceTracks()
}

func (t *trackDemuxState) hasSameLabels(o *trackDemuxState) bool {
	a, b := t.labels, o.labels
	return a.Role == b.Role && media.LanguageTag(a.Language) == media.LanguageTag(b.Language)
}

// addTrack adds a track of a later PMT. A sparse one joins the SDP at once, and audio with its first frame. If tracks
// that have gone leave no room, only a new demuxer can go on.
func (d *Demuxer) addTrack(t *trackDemuxState) error {
	t.setIndex(notDescribed)
	switch {
	case !d.keepsAll || t.video != nil:
		return nil
	case len(d.tracks) == maxTracks:
		return ErrTracksChanged
	}
	t.isFurther = t.isAudio() && slices.ContainsFunc(d.tracks, (*trackDemuxState).isAudio)
	d.tracks = append(d.tracks, t)
	if t.isSparse() {
		d.extendSDP(t)
	}
	return nil
}
