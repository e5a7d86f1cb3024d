package mpegts

import "weir/splitter/internal/format/codec"

// TrackErrors says why video or audio is missing from the output, with at most one error for each. The errors name the
// codec. It is safe for concurrent use.
func (p *Packager) TrackErrors() (errs []error) {
	m, ok := p.stream.(*muxer)
	if !ok {
		return nil
	}
	if m.video == nil {
		errs = codec.AppendUnsupported(errs, p.media, "video")
	} else if err := m.video.Err(); err != nil {
		errs = append(errs, err)
	}
	if len(m.audio) == 0 {
		errs = codec.AppendUnsupported(errs, p.media, "audio")
	}
	return errs
}
