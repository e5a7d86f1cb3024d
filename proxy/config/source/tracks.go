package source

import (
	"errors"
	"regexp"

	"golang.org/x/text/language"
)

// TrackOptions supply what a source does not say about its tracks. They apply to its backups too.
type TrackOptions struct {
	Lang     string   `json:"lang,omitempty"`     // the language of the default audio
	Audio    []string `json:"audio,omitempty"`    // such as "2:es", the language of the second audio track, or "off"
	Captions []string `json:"captions,omitempty"` // such as "CC3:es", the language of a closed caption channel
}

var (
	audioOption    = regexp.MustCompile(`^([1-9]|[12][0-9]|3[0-2]):`)
	captionsOption = regexp.MustCompile(`^(CC[1-4]|SERVICE([1-9]|[1-5][0-9]|6[0-3])):`)
)

func checkAudio(value string) error {
	if value == "off" {
		return nil
	}
	if !audioOption.MatchString(value) {
		return errors.New("must be the number of an audio track from 1 to 32 and its language, as in 2:es, or off")
	}
	return checkLanguage(audioOption.ReplaceAllString(value, ""))
}

func checkCaptions(value string) error {
	if !captionsOption.MatchString(value) {
		return errors.New("must be CC1 to CC4 or SERVICE1 to SERVICE63 and its language, as in CC3:es")
	}
	return checkLanguage(captionsOption.ReplaceAllString(value, ""))
}

func checkLanguage(value string) error {
	const maxTag = 35 // RFC 5646 §4.4.1
	tag, err := language.Parse(value)
	if err != nil || tag == language.Und || len(value) > maxTag {
		return errors.New("the language must be a tag or an ISO 639 code, such as de, pt-BR or ger")
	}
	return nil
}
