package milepost;

import static java.util.stream.Collectors.joining;

import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * The JSON of the program in this jar, whose numbers are integers. It reads nothing else, and validates nothing. A library could
 * conflict with the version that the application under test uses.
 */
final class Json {
    private final String text;
    private int at;

    private Json(String text) {
        this.text = text;
    }

    static String write(Object value) {
        if (value instanceof Map<?, ?> map) {
            var fields = map.entrySet().stream().map(field -> write(field.getKey()) + ":" + write(field.getValue()));
            return fields.collect(joining(",", "{", "}"));
        }
        if (value instanceof Collection<?> items) {
            return items.stream().map(Json::write).collect(joining(",", "[", "]"));
        }
        if (value == null || value instanceof Number || value instanceof Boolean) {
            return String.valueOf(value);
        }
        StringBuilder quoted = new StringBuilder("\"");
        for (char one : value.toString().toCharArray()) {
            quoted.append(one < ' ' || one == '"' || one == '\\' ? String.format("\\u%04x", (int) one) : one);
        }
        return quoted.append('"').toString();
    }

    static Object read(String text) {
        return new Json(text).value();
    }

    private Object value() {
        if (take('{')) {
            Map<Object, Object> fields = new LinkedHashMap<>();
            while (!take('}')) {
                fields.put(value(), value());
            }
            return fields;
        }
        if (take('[')) {
            List<Object> items = new ArrayList<>();
            while (!take(']')) {
                items.add(value());
            }
            return items;
        }
        return take('"') ? string() : word();
    }

    /** Skips separators, and then this character if it is the next one. */
    private boolean take(char expected) {
        while (",: \n".indexOf(text.charAt(at)) >= 0) {
            at++;
        }
        if (text.charAt(at) != expected) {
            return false;
        }
        at++;
        return true;
    }

    private String string() {
        StringBuilder result = new StringBuilder();
        for (char one = text.charAt(at++); one != '"'; one = text.charAt(at++)) {
            result.append(one == '\\' ? escaped() : one);
        }
        return result.toString();
    }

    private char escaped() {
        char letter = text.charAt(at++);
        if (letter == 'u') {
            at += 4;
            return (char) Integer.parseInt(text, at - 4, at, 16);
        }
        int control = "bfnrt".indexOf(letter);
        return control < 0 ? letter : "\b\f\n\r\t".charAt(control);
    }

    private Object word() {
        int start = at;
        while (",]} \n".indexOf(text.charAt(at)) < 0) {
            at++;
        }
        String word = text.substring(start, at);
        return switch (word) {
            case "null" -> null;
            case "true", "false" -> Boolean.valueOf(word);
            default -> Long.valueOf(word);
        };
    }
}
