package segmentaudio

import (
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
)

// An Offer decides which derived tracks a manifest lists.
type Offer struct {
	IsAACOnly bool // the viewer has asked for AAC
	IsTS      bool // the manifest becomes ts.m3u8
}

// OfferFor returns the offer for a viewer's query, or nil if that asks for the original audio.
func OfferFor(query string, isTS bool) *Offer {
	choice := live.AudioCodec(query)
	if choice == live.AudioOriginal {
		return nil
	}
	return &Offer{choice == live.AudioAAC, isTS}
}

// Originals returns the tracks to convert. Players are taken to decode the given codecs, and Opus except in
// MPEG-TS. o may be nil.
func (o *Offer) Originals(tracks []media.Track, playable ...media.Codec) []media.Track {
	if o == nil {
		return nil
	}
	if !o.IsTS {
		playable = append(playable, media.Opus)
	}
	plays := media.Is(playable...)
	return media.Unplayable(tracks, func(t *media.Track) bool { return t.IsAAC() || !o.IsAACOnly && plays(t) })
}
