package snapshot

import (
	"context"
	"errors"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/splitter/internal/media/ffmpeg"
)

// maxFailures is how many streams and files with a failed JPEG are remembered.
const maxFailures = 100

// A jpegDecoder makes JPEGs, and reports the failures of ffmpeg to operators.
type jpegDecoder struct {
	still    *ffmpeg.Decoder
	log      *zap.Logger
	failures simplelru.LRUCache[string, failure] // the latest, by path
}

type failure struct {
	err error
	at  time.Time
}

func (f failure) isRecent() bool { return time.Since(f.at) < ffmpeg.FailureTTL }

func newJPEGDecoder(d *ffmpeg.Decoder, log *zap.Logger) *jpegDecoder {
	failures, _ := lru.New[string, failure](maxFailures) // fails only for a size below 1
	return &jpegDecoder{d, log, failures}
}

// decode converts a keyframe of the stream or file at path. It logs only the first of a series of failures.
func (d *jpegDecoder) decode(ctx context.Context, path string, mp4 []byte) ([]byte, error) {
	jpeg, err := d.still.JPEG(ctx, mp4)
	if err == nil || ctx.Err() != nil || errors.Is(err, ffmpeg.ErrNoDecoder) {
		return jpeg, err
	}
	if last, _ := d.failures.Peek(path); !last.isRecent() {
		d.log.Warn("cannot make a JPEG snapshot", zap.String("path", proxy.RedactPath(path)), zap.Error(err))
	}
	d.failures.Add(path, failure{err, time.Now()})
	return nil, err
}

// alerts is the alert.Source of the recent failures.
func (d *jpegDecoder) alerts() (all []alert.Alert) {
	for _, path := range d.failures.Keys() {
		if f, _ := d.failures.Peek(path); f.isRecent() {
			all = append(all, alert.Alert{
				Kind: alert.ConversionFailed, Subject: "snapshot", Path: path,
				Message: "a JPEG snapshot has failed", Error: f.err.Error(),
			})
		}
	}
	return all
}
