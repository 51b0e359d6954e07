-- Builds what scripts can reach. Returns their globals, `compile` and `run`.
--
-- Scripts use the same interpreter one after the other. They see only views of the globals and libraries, so no script can change
-- what another one sees. Nothing here reaches files, processes, environments, finalizers or compiled code.
--
-- Lua checks no limits while a C function runs. So each one that may take longer than a pass over the script's memory has a
-- guard here. A guard calls the original by a local of the same name, because errors about arguments show that name.
local libraries, host = ...

local caught, describe = host.caught, host.describe
local check, check_size, check_positions = host.check, host.check_size, host.check_positions

local error, next, pairs, pcall, rawget, select, type = error, next, pairs, pcall, rawget, select, type
local load, tonumber, unpack, xpcall = load, tonumber, unpack, xpcall
local byte, concat, sub = string.byte, table.concat, string.sub

local shown = {}
for _, name in next, {
    "assert", "error", "getmetatable", "ipairs", "rawequal", "rawset", "select", "setmetatable", "tonumber", "tostring", "type",
    "gcinfo", "_VERSION",
} do
    shown[name] = _G[name]
end

-- Lua creates these messages where it cannot raise an error, and ends the process if it has no memory for them. A string that
-- exists already needs none.
MESSAGES = { "C stack overflow", "cannot resume non-suspended coroutine", "error in error handling" }

-- Lua cuts a position to an `int` of C, and does not expect that arithmetic on it overflows.
local function is_int(number)
    return number >= -2 ^ 31 and number < 2 ^ 31
end

function shown.unpack(...)
    local list, first, last = ...
    if type(list) == "table" and (first or last) then
        first, last = tonumber(first or 1), tonumber(last or #list)
        if first and last and not (is_int(first) and is_int(last) and last - first < 8000) then
            if first > last then
                return
            end
            error("too many results to unpack")
        end
    end
    return unpack(...)
end

-- Checks a call that visits the positions of `list` from `first` to its end.
local function check_from(list, first)
    if type(list) == "table" and #list - first > 1000 then
        check_positions(#list - first)
    end
end

local insert, remove, sort, foreach, foreachi = table.insert, table.remove, table.sort, table.foreach, table.foreachi

function table.insert(...)
    if select("#", ...) == 3 then
        local list, at = ...
        at = tonumber(at) or 1
        if not is_int(at) then
            error("bad argument #2 to 'insert' (position out of bounds)")
        end
        check_from(list, at)
    end
    return insert(...)
end

function table.remove(...)
    local list, at = ...
    at = at and tonumber(at)
    if at and type(list) == "table" then
        if not (at >= 1 and is_int(at)) then
            return
        end
        check_from(list, at)
    end
    return remove(...)
end

-- A C function that calls another one in a loop would never reach the hook.
local function in_lua(f)
    return type(f) ~= "function" and f or function(a, b)
        return f(a, b)
    end
end

local function is_before(a, b)
    return a < b
end

function table.sort(list, is_less)
    check_from(list, 1)
    return sort(list, is_less == nil and is_before or in_lua(is_less))
end

function table.foreach(list, f)
    return foreach(list, f and in_lua(f))
end

function table.foreachi(list, f)
    return foreachi(list, f and in_lua(f))
end

local rep = string.rep
function string.rep(...)
    local text, count = ...
    count = tonumber(count)
    if count and text == "" then
        return ""
    elseif count and count > 1000 and type(text) == "string" then
        check_size(#text * count)
    end
    return rep(...)
end

-- A call may pass the same long string thousands of times, and these functions read it as a number each time.
local function weighed(...)
    local count = select("#", ...)
    if count > 8 then
        local all, bytes = { ... }, 0
        for at = 1, count do
            bytes = bytes + (type(all[at]) == "string" and #all[at] or 0)
        end
        check_size(bytes)
    end
    return ...
end

local char, format, max, min = string.char, string.format, math.max, math.min
function string.char(...) return char(weighed(...)) end
function string.format(...) return format(weighed(...)) end
function math.max(...) return max(weighed(...)) end
function math.min(...) return min(weighed(...)) end

-- Lua's `pcall` makes no room on the stack for its first result, so the others come in a table. `failure.rs` knows this chunk.
local packed = loadstring([[
    local select = select
    local function pack(...) return select("#", ...), { ... } end
    return function(...) return pack((...)(select(2, ...))) end
]], "=pcall")()

-- Every error that a script catches passes `caught`, which raises it again if the script has to stop.
local function attempt(...)
    local ok, count, results = pcall(packed, ...)
    if ok then
        return true, unpack(results, 1, count)
    end
    return false, caught(count)
end

-- As in Redis, `pcall` shows the error of a command as a string.
local function with_text(ok, ...)
    local text = not ok and type((...)) == "table" and rawget((...), "err")
    if type(text) == "string" then
        return ok, text
    end
    return ok, ...
end

function shown.pcall(...)
    return with_text(attempt(...))
end

local function handled(handler, ok, ...)
    if ok then
        return ok, ...
    end
    local is_handled, result = attempt(handler, (...))
    if is_handled then
        return false, result
    end
    return false, "error in error handling"
end

-- Lua's `xpcall` calls the handler before it unwinds. If the hook has raised the error, the handler would run without a hook.
function shown.xpcall(f, handler)
    return handled(handler, attempt(f))
end

local create, resume = coroutine.create, coroutine.resume

local function resumed(ok, ...)
    if ok then
        return ok, ...
    end
    return ok, caught((...))
end

local function go_on(...)
    -- Lua counts the instructions of each coroutine from 0, so short ones would never reach the hook.
    check()
    return resumed(resume(...))
end
coroutine.resume = go_on

local function raised(ok, ...)
    if ok then
        return ...
    end
    error((...))
end

function coroutine.wrap(f)
    local thread = create(f)
    return function(...)
        return raised(go_on(thread, ...))
    end
end

-- The parser needs quadratic time for some texts, so it gets them in pieces of this many bytes, with a check before each.
local PIECE = 512

local function compile(text, name)
    -- Lua does not verify compiled code, so that could do anything.
    if byte(text) == 27 then
        return nil, "compiled code is not accepted"
    end
    -- After an empty first piece, the parser would call the reader while its name is not safe from the garbage collector.
    text = text == "" and " " or text
    local at = 1 - PIECE
    local code, why = load(function()
        check()
        at = at + PIECE
        return sub(text, at, at + PIECE - 1)
    end, name)
    if code then
        return code
    end
    return nil, caught(why)
end

function shown.loadstring(text, name)
    if type(text) ~= "string" and type(text) ~= "number" then
        error("bad argument #1 to 'loadstring' (string expected, got " .. type(text) .. ")")
    end
    return compile(text, name or text)
end

function shown.load(read, name)
    local ok, text = attempt(function()
        local parts = {}
        repeat
            local part = read()
            if part ~= nil and type(part) ~= "string" and type(part) ~= "number" then
                error("reader function must return a string")
            end
            parts[#parts + 1] = part
        until part == nil or part == ""
        return concat(parts)
    end)
    if ok then
        return compile(text, name or "=(load)")
    end
    return nil, text
end

function shown.collectgarbage(what)
    return what == "count" and collectgarbage("count") or 0
end

-- Strings find their methods through this table. All scripts share it, so none may get it.
getmetatable("").__metatable = false

-- What each view shows.
local originals = {}

local function refuse_change()
    error("Attempt to modify a readonly table", 2)
end

-- Returns an empty table that shows `original`, and cannot change it.
local function view(original)
    local empty = setmetatable({}, { __index = original, __newindex = refuse_change, __metatable = false })
    originals[empty] = original
    return empty
end

local function next_shown(list, key)
    return next(originals[list] or list, key)
end
shown.next = next_shown

function shown.pairs(list)
    if originals[list] then
        return next_shown, list, nil
    end
    return pairs(list)
end

function shown.rawget(...)
    local value, list, key = rawget(...), ...
    if value == nil and originals[list] then
        return rawget(originals[list], key)
    end
    return value
end

math.random, math.randomseed = host.random, host.randomseed
for _, name in next, { "string", "table", "math", "coroutine" } do
    libraries[name] = _G[name]
end
for name, library in next, libraries do
    shown[name] = view(library)
end
shown._G = view(shown)

setmetatable(shown, {
    __index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end,
})

local redis = libraries.redis

local function run(script, keys, arguments, call, try, may_call)
    -- An earlier script may have used `rawset` on a view.
    for empty in next, originals do
        for key in next, empty do
            empty[key] = nil
        end
    end
    shown.KEYS, shown.ARGV, redis.call, redis.pcall, redis.acl_check_cmd = keys, arguments, call, try, may_call
    local ok, result = xpcall(function()
        local result = script()
        return result
    end, describe)
    shown.KEYS, shown.ARGV = nil, nil
    return ok, result
end

return shown._G, compile, run
