package rowfile

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"trivet/internal/units"
)

// parseTime parses a value of the type Time or Date.
func (c *converter) parseTime(text string, as Type) (time.Time, error) {
	t, twice, err := units.ParseTime(text, units.TimeOptions{Order: c.DateOrder, Zone: c.Zone, DateZone: cmp.Or(c.Zone, time.UTC), KeepDay: as == Date})
	switch {
	case errors.Is(err, units.ErrDateOrder):
		err = fmt.Errorf("%w: use --date-order dmy or --date-order mdy", err)
	case errors.Is(err, units.ErrNoZone):
		err = fmt.Errorf("%w: specify its zone, as in --timezone UTC or --timezone Europe/Berlin", err)
	case twice:
		c.warn(c.rowLine, fmt.Sprintf("a time occurs twice in %s, and is read as the earlier one: add its UTC offset to choose", c.Zone))
	}
	return t, err
}
