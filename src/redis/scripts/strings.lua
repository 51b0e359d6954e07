-- Replaces the functions of `string` that search for patterns. `patterns.rs` has the search.
local patterns = ...
local next_match, expand = patterns.next_match, patterns.expand
-- Errors about arguments show these names.
local match, gmatch, gsub = next_match, patterns.texts, patterns.texts
local type, tostring, select, error, byte, sub, concat = type, tostring, select, error, string.byte, string.sub, table.concat

string.find = patterns.find

local function captured(first, _, ...)
    if first then
        return ...
    end
    return nil
end

function string.match(text, pattern, from)
    return captured(match(text, pattern, from, true))
end

function string.gmatch(text, pattern)
    text, pattern = gmatch(text, pattern)
    local at = 1
    local function go_on(first, last, ...)
        if not first then
            at = #text + 2
            return nil
        end
        -- An empty match ends before it begins.
        at = last < first and first + 1 or last + 1
        return ...
    end
    return function()
        if at > #text + 1 then
            return nil
        end
        return go_on(next_match(text, pattern, at, false))
    end
end
string.gfind = string.gmatch

-- What replaces a match with these captures.
local function replaced(replacement, whole, ...)
    local value
    if type(replacement) == "string" then
        return expand(replacement, whole, ...)
    elseif type(replacement) == "table" then
        value = replacement[(...)]
    else
        value = replacement(...)
    end
    if not value then
        return whole
    elseif type(value) ~= "string" and type(value) ~= "number" then
        error("invalid replacement value (a " .. type(value) .. ")")
    end
    return value
end

function string.gsub(text, pattern, replacement, most)
    text, pattern = gsub(text, pattern)
    if type(replacement) == "number" then
        replacement = tostring(replacement)
    end
    if type(replacement) ~= "string" and type(replacement) ~= "table" and type(replacement) ~= "function" then
        error("bad argument #3 to 'gsub' (string/function/table expected)")
    elseif most ~= nil and not tonumber(most) then
        error("bad argument #4 to 'gsub' (number expected, got " .. type(most) .. ")")
    end
    local parts, at, count, is_anchored = {}, 1, 0, byte(pattern) == 94
    local function step(first, last, ...)
        if not first then
            return false
        end
        count = count + 1
        parts[#parts + 1] = sub(text, at, first - 1)
        parts[#parts + 1] = replaced(replacement, sub(text, first, last), ...)
        if last < first then
            -- After an empty match, the search goes on behind the next character.
            parts[#parts + 1] = sub(text, first, first)
            last = first
        end
        at = last + 1
        return at <= #text + 1 and not is_anchored
    end
    most = tonumber(most) or #text + 1
    while count + 1 <= most and step(next_match(text, pattern, at, true)) do
    end
    parts[#parts + 1] = sub(text, at)
    return concat(parts), count
end
