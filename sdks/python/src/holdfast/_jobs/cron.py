"""Refuses the cron expressions that mean other ticks here than in the scheduler that they were written for."""

import re

WEEKDAYS = ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")


def refuse_ambiguous(cron: str) -> None:
    """Needs no server, so that an application fails at its start. The server judges everything else."""
    fields = cron.split()
    if len(fields) not in (5, 6):
        return
    *times, day, month, weekdays = fields
    kept = [field.replace("?", "*") for field in fields]
    if "?" in "".join([*times, month]):
        # AWS has the minute, hour, day, month, weekday and year, with a ? in exactly one of the day fields.
        if fields[5:] == ["*"] and (fields[2] == "?") != (fields[4] == "?"):
            reason, other = "the first field is the second here, but the minute in AWS", _name_weekdays(kept[:5])
        else:
            reason, other = "a ? means every value here", None
    elif day == "?" and re.search("[0-9]", re.sub("[/#][0-9]+", "", weekdays)):
        reason, other = "the weekday 1 is Monday here, but Sunday in Quartz and AWS", _name_weekdays(kept)
    else:
        return
    remedy = f'Write "{" ".join(kept)}" to keep these ticks'
    if other:
        remedy += f', or "{other}" for the other meaning'
    raise ValueError(f'ambiguous cron expression: in "{" ".join(fields)}", {reason}. {remedy}')


def _name_weekdays(fields: list[str]) -> str | None:
    """Translates weekdays that count from Sunday as 1, unless they have a step or are not valid in that dialect."""
    *others, weekdays = fields
    if re.search("[089/]|[0-9]{2}", weekdays):
        return None
    return " ".join([*others, re.sub("(?<!#)[1-7]", lambda digit: WEEKDAYS[int(digit[0]) - 1], weekdays)])
