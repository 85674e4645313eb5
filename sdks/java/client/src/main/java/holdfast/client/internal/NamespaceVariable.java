package holdfast.client.internal;

import java.util.regex.Pattern;

/** Refuses the blanks and quotes that some environment files leave in HOLDFAST_NAMESPACE. */
public final class NamespaceVariable {
    private static final Pattern STRAY = Pattern.compile("^[\\s\\p{Z}\"'\\x{feff}]+|[\\s\\p{Z}\"'\\x{feff}]+$");

    private NamespaceVariable() {}

    /** Trimming the value would separate this client from those that already run with it. */
    public static void check(String value, String alternative) {
        String meant = STRAY.matcher(value).replaceAll("");
        if (!meant.equals(value)) {
            throw new IllegalArgumentException("invalid HOLDFAST_NAMESPACE: " + quote(value)
                    + " has blanks or quotes around it, so it shares no locks with "
                    + quote(meant.isEmpty() ? "default" : meant) + ". To keep this namespace, pass it as " + alternative
                    + ". To change it, stop all its clients first; the new namespace does not see their records");
        }
    }

    private static String quote(String text) {
        return '"' + text.replace("\"", "\\\"") + '"';
    }
}
