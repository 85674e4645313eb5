package holdfast

// This file refuses the cron expressions that are written for Quartz or AWS, and have other ticks here.

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	// A number after / is a step, and one after # is a week.
	numberedWeekday = regexp.MustCompile(`(^|[^/#\d])\d`)
	quartzWeekday   = regexp.MustCompile(`#?[1-7]`)
	hasNoNames      = regexp.MustCompile(`[089/]|\d\d`)
	weekdayNames    = []string{"SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"}
)

// checkCron needs no server. It leaves every other mistake to one.
func checkCron(cron string) error {
	fields := strings.Fields(cron)
	if len(fields) != 5 && len(fields) != 6 {
		return nil
	}
	day, month, weekday := len(fields)-3, len(fields)-2, len(fields)-1
	plain := strings.Fields(strings.ReplaceAll(cron, "?", "*"))
	var reason, other string
	switch isMisplaced := strings.Contains(strings.Join(fields[:day], "")+fields[month], "?"); {
	// The six fields of AWS start with the minute and end with the year.
	case isMisplaced && len(fields) == 6 && fields[5] == "*" && (fields[2] == "?") != (fields[4] == "?"):
		reason, other = "the first field is the second here, but the minute in AWS", fromQuartz(plain[:5])
	case isMisplaced:
		reason = "a ? means every value here"
	case fields[day] == "?" && numberedWeekday.MatchString(fields[weekday]):
		reason, other = "the weekday 1 is Monday here, but Sunday in Quartz and AWS", fromQuartz(plain)
	default:
		return nil
	}
	if other != "" {
		other = fmt.Sprintf(", or %q for the other meaning", other)
	}
	return newError(ErrRefused, "ambiguous cron expression: in %q, %s. Write %q to keep these ticks%s",
		strings.Join(fields, " "), reason, strings.Join(plain, " "), other)
}

// fromQuartz names the weekdays, which count from Sunday as 1. It returns "" if they have a step or are not valid there.
func fromQuartz(fields []string) string {
	last := len(fields) - 1
	if hasNoNames.MatchString(fields[last]) {
		return ""
	}
	return strings.Join(fields[:last], " ") + " " + quartzWeekday.ReplaceAllStringFunc(fields[last], func(s string) string {
		if s[0] == '#' {
			return s
		}
		return weekdayNames[s[0]-'1']
	})
}
