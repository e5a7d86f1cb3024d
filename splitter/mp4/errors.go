package mp4

import "weir/splitter/internal/format/codec"

// TrackErrors says why video or audio is missing from the output, with at most one error for each. The errors name the
// codec. It is safe for concurrent use.
func (p *Packager) TrackErrors() (errs []error) {
	if p.video == nil {
		errs = codec.AppendUnsupported(errs, p.media, "video")
	} else if err := p.video.Err(); err != nil {
		errs = append(errs, err)
	}
	if p.audio == nil {
		errs = codec.AppendUnsupported(errs, p.media, "audio")
	} else if err := p.audio.Err(); err != nil {
		errs = append(errs, err)
	}
	return errs
}
