package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	markdownFence = regexp.MustCompile("^[\\s\\pZ]*(```|~~~)")
	// noBreakSpace matches the spaces of web pages and word processors, unless they stand between two words.
	noBreakSpace    = regexp.MustCompile(`(?:^|[^\pL\pN])([^ \PZ])|([^ \PZ])(?:$|[^\pL\pN])`)
	quotedOrComment = regexp.MustCompile(`"[^"]*"|'[^']*'|(^|\s)#.*`)
)

// maxPasteErrors limits the lines that are named, since a pasted file has the same fault in most of them.
const maxPasteErrors = 5

// pasteErrors names the lines that have traces of a web page or a chat. YAML takes them for text, and so fails
// elsewhere or not at all.
func pasteErrors(text string) (all []ConfigLineError) {
	for i, line := range strings.Split(text, "\n") {
		switch space := noBreakSpace.FindStringSubmatch(quotedOrComment.ReplaceAllString(line, `""`)); {
		case len(all) == maxPasteErrors:
			return all
		case markdownFence.MatchString(line):
			err := errors.New("a Markdown fence is not YAML; remove the line")
			all = append(all, ConfigLineError{Line: i + 1, Err: err})
		case space != nil:
			err := fmt.Errorf("a no-break space or similar character (%U) is not a space in YAML; replace it with one",
				[]rune(space[1] + space[2])[0])
			all = append(all, ConfigLineError{Line: i + 1, Err: err})
		}
	}
	return all
}

// notePasteErrors adds the pasteErrors of a file to its errors, of which err is the one that has ended the parsing. If
// there are none, they are only warnings, since a value may have such characters.
func (p *parsedConfigFile) notePasteErrors(text []byte, err error) error {
	found := pasteErrors(string(text))
	switch {
	case found == nil:
		return err
	case err != nil:
		p.Errors = append(found, ConfigLineError{Err: err})
	case p.Errors != nil:
		p.Errors = append(found, p.Errors...)
	default:
		for _, e := range found {
			p.Ignored = append(p.Ignored, e.Error())
		}
	}
	return nil
}
