package mp4

import "slices"

// Still is a whole file of the one picture that a fragment has, which a player or a decoder shows by itself. It is nil if
// there is none that can be decoded alone.
func (f *Fragment) Snapshot() []byte {
	if !f.Key || f.Head.Width == 0 {
		return nil
	}
	form, picture := f.Head.forms[0], f.Head.SplitTracks(f.Bytes)[0].samples[0]
	const lasts = 1000 // ms: some players do not show what is over at once
	ticks := lasts * form.rate / 1000
	kind := box("ftyp", []byte("isom"), words(512), []byte("isomiso2mp41"))
	head := func(at int) []byte {
		tables := slices.Concat(full("stts", 0, 0, words(1, 1, ticks)), full("stsc", 0, 0, words(1, 1, 1, 1)),
			full("stsz", 0, 0, words(0, 1, len(picture.data))), full("stco", 0, 0, words(1, at)))
		return box("moov", movie(lasts, 1), form.track(1, lasts, ticks, tables))
	}
	return slices.Concat(kind, head(len(kind)+len(head(0))+8), box("mdat", picture.data))
}
