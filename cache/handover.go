package cache

import (
	"encoding/gob"
	"fmt"
	"io"

	"weir/proxy/policy/verdict"
)

// ExportVerdicts writes what the origins have said about viewers, for the new process of an upgrade.
func (c *Cache) ExportVerdicts(w io.Writer) error {
	out := gob.NewEncoder(w)
	if err := c.judge.Export(out); err != nil {
		return fmt.Errorf("write the verdicts on viewers: %w", err)
	}
	if err := out.Encode(c.verdicts.Export()); err != nil {
		return fmt.Errorf("write the verdicts on credentials: %w", err)
	}
	return nil
}

// ImportVerdicts reads the output of ExportVerdicts. It must be called before the first request.
func (c *Cache) ImportVerdicts(r io.Reader) error {
	in := gob.NewDecoder(r)
	if err := c.judge.Import(in); err != nil {
		return fmt.Errorf("read the verdicts on viewers: %w", err)
	}
	var credentials []verdict.Record
	if err := in.Decode(&credentials); err != nil {
		return fmt.Errorf("read the verdicts on credentials: %w", err)
	}
	c.verdicts.Import(credentials)
	return nil
}
