package holdfast.client.internal.transport;

import java.util.Arrays;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A server's host and gRPC port. An IPv6 host is in brackets. */
public record Address(String host, int port) {
    /** The prefixes are gRPC's, which the other clients accept too. */
    private static final Pattern FORMAT =
            Pattern.compile("(?:dns:///|dns:|ipv4:|ipv6:)?([\\w.-]+|\\[[\\p{XDigit}:.]+]):([1-9]\\d{0,4})");

    private static final Pattern LOCAL = Pattern.compile("(?i)localhost|127(\\.\\d{1,3}){3}|\\[::1]");
    private static final int MAX_PORT = 65_535;

    /** Parses a list with commas. An error names the setting but not its text, which may contain a password. */
    public static List<Address> parseList(String setting, String text) {
        var addresses = Arrays.stream(text.split(","))
                .filter(each -> !each.isBlank())
                .map(each -> parse(setting, each.strip()))
                .distinct()
                .toList();
        if (addresses.isEmpty()) {
            throw new IllegalArgumentException("invalid " + setting + ": give at least one address");
        }
        return addresses;
    }

    private static Address parse(String setting, String text) {
        Matcher match = FORMAT.matcher(text);
        if (!match.matches() || Integer.parseInt(match.group(2)) > MAX_PORT) {
            throw new IllegalArgumentException(
                    "invalid " + setting + ": give the host:port of --listen, such as localhost:7420, and no URL");
        }
        return new Address(match.group(1), Integer.parseInt(match.group(2)));
    }

    public boolean isLocal() {
        return LOCAL.matcher(host).matches();
    }

    @Override
    public String toString() {
        return host + ":" + port;
    }
}
